name: "gangd"
clusters:
  - name: "gangd"
    pool: "gpu"
    nodeTemplates:
      - number: 2
        labels:
          "gangd.io/cluster": "gangd"
          "gangd.io/spine": "n-s0"
          "gangd.io/leaf": "n-s0.n-l0"
          "gangd.io/gpu": "H100-80GB"
        totalResources:
          resources:
            cpu: "8"
            memory: "8Gi"
            nvidia.com/gpu: "8"
      - number: 2
        labels:
          "gangd.io/cluster": "gangd"
          "gangd.io/spine": "n-s0"
          "gangd.io/leaf": "n-s0.n-l1"
          "gangd.io/gpu": "H100-80GB"
        totalResources:
          resources:
            cpu: "8"
            memory: "8Gi"
            nvidia.com/gpu: "8"
      - number: 1
        labels:
          "gangd.io/cluster": "gangd"
          "gangd.io/spine": "s"
          "gangd.io/leaf": "s.l"
          "gangd.io/gpu": "A100-80GB"
        totalResources:
          resources:
            cpu: "4"
            memory: "4Gi"
            nvidia.com/gpu: "4"

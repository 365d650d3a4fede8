name: "gangd"
randomSeed: 1
queues:
  - name: "acme"
    weight: 2.5
    jobTemplates:
      - id: "wide"
        number: 2
        jobSet: "wide"
        priorityClassName: "production"
        gangCardinality: 2
        gangNodeUniformityLabel: "gangd.io/leaf"
        requirements:
          resourceRequirements:
            requests:
              cpu: "8"
              memory: "8Gi"
              nvidia.com/gpu: "8"
        earliestSubmitTime: "90s"
        runtimeDistribution:
          minimum: "7200s"
  - name: "default"
    weight: 1
    jobTemplates:
      - id: "pair"
        number: 2
        jobSet: "pair"
        priorityClassName: "interactive"
        gangCardinality: 2
        gangNodeUniformityLabel: "gangd.io/cluster"
        requirements:
          resourceRequirements:
            requests:
              cpu: "4"
              memory: "4Gi"
              nvidia.com/gpu: "4"
        earliestSubmitTime: "0s"
        runtimeDistribution:
          minimum: "1.5s"
      - id: "one-0"
        number: 1
        jobSet: "one-0"
        priorityClassName: "background"
        requirements:
          nodeSelector:
            "gangd.io/gpu": "A100-80GB"
          resourceRequirements:
            requests:
              cpu: "1"
              memory: "1Gi"
              nvidia.com/gpu: "1"
        earliestSubmitTime: "0s"
        runtimeDistribution:
          minimum: "30s"
      - id: "one-1"
        number: 1
        jobSet: "one-1"
        priorityClassName: "background"
        requirements:
          nodeSelector:
            "gangd.io/gpu": "A100-80GB"
          resourceRequirements:
            requests:
              cpu: "1"
              memory: "1Gi"
              nvidia.com/gpu: "1"
        earliestSubmitTime: "10s"
        runtimeDistribution:
          minimum: "30s"

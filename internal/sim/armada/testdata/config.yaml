priorityClasses:
  "interactive":
    priority: 300
    preemptible: false
  "production":
    priority: 200
    preemptible: true
  "background":
    priority: 50
    preemptible: true
defaultPriorityClassName: "production"
indexedNodeLabels:
  - "gangd.io/cluster"
  - "gangd.io/gpu"
  - "gangd.io/spine"
  - "gangd.io/leaf"
supportedResourceTypes:
  - name: "cpu"
    resolution: "1"
  - name: "memory"
    resolution: "1Mi"
  - name: "nvidia.com/gpu"
    resolution: "1"
indexedResources:
  - name: "cpu"
    resolution: "1"
  - name: "memory"
    resolution: "1Mi"
  - name: "nvidia.com/gpu"
    resolution: "1"
dominantResourceFairnessResourcesToConsider:
  - "nvidia.com/gpu"
maximumSchedulingRate: "+inf"
maximumPerQueueSchedulingRate: "+inf"
maximumSchedulingBurst: 9223372036854775807
maximumPerQueueSchedulingBurst: 9223372036854775807

job "GPU Smoke" {
  datacenters = ["dc1"]
  type        = "batch"
  group "probe" {
    task "list" {
      driver = "docker"
      config {
        image   = "registry.example/cuda:12"
        command = "nvidia-smi"
      }
      resources {
        device "nvidia/gpu/NVIDIA H100 PCIe" {
          affinity {
            attribute = "${device.attr.memory}"
            operator  = ">="
            value     = "40 GiB"
          }
        }
      }
    }
  }
}

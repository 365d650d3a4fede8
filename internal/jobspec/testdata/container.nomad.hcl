variable "password" {
  default = "hunter2"
}

job "tune" {
  type        = "batch"
  region      = "west"
  datacenters = ["east-*", "lab"]
  node_pool   = "gpu"
  parameterized {
    meta_required = ["dataset"]
    meta_optional = ["tag"]
  }
  meta {
    gangd_tier             = "background"
    gangd_checkpoint_every = "10m"
    gangd_topology_segment = 2
    gangd_secret_env       = "HF_TOKEN"
  }
  group "workers" {
    count = 4
    constraint { distinct_hosts = true }
    constraint {
      attribute = "${meta.rack}"
      operator  = "!="
      value     = "r9"
    }
    restart {
      attempts = 1
      delay    = "5s"
    }
    reschedule { attempts = 0 }
    network {
      port "board" { to = 6006 }
    }
    volume "data" {
      type      = "host"
      source    = "datasets"
      read_only = true
    }
    task "train" {
      driver = "docker"
      user   = "1500:1500"
      config {
        image      = "registry.example/tune:v1${NOMAD_META_tag}"
        entrypoint = ["${NOMAD_TASK_DIR}/run.sh", "-e"]
        command    = "train"
        args       = ["--node=${NOMAD_ALLOC_INDEX}", "--data=${DATA}", 3]
        work_dir   = "/workspace"
        shm_size   = 8589934592
        runtime    = "nvidia"
        ports      = ["board"]
        volumes    = ["/nfs/team:/workspace", "local/run.sh:/bin/run:ro"]
        mount {
          source = "cache"
          target = "/cache"
        }
        auth {
          username = "ci"
          password = var.password
        }
      }
      env {
        DATA                   = "/data/${NOMAD_META_dataset}"
        HF_TOKEN               = "hf_1"
        NODE                   = "${node.unique.name}"
        NODE_RANK              = "${NOMAD_ALLOC_INDEX}"
        NVIDIA_VISIBLE_DEVICES = "all"
      }
      template {
        destination = "${NOMAD_TASK_DIR}/run.sh"
        perms       = "755"
        data        = "#!/bin/sh\n{{ if env \"DATA\" }}echo {{ env \"NOMAD_PORT_board\" }} {{ env \"DATA\" | toUpper }}{{ end }}"
      }
      volume_mount {
        volume      = "data"
        destination = "/data"
      }
      logs { max_files = 2 }
      resources {
        cores      = 4
        memory     = 8192
        memory_max = 16384
        device "gpu" {
          count = 2
          constraint {
            attribute = "${device.attr.memory}"
            operator  = ">="
            value     = "40 GiB"
          }
        }
      }
    }
  }
}

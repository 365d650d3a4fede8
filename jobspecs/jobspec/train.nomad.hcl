# An ordinary batch job that trains on two nodes. See docs/guides/gangs.md. On `gangd dev`, run as root:
#
#   eval "$(gangd dev -env)"
#   python=$(command -v python3) # with PyTorch, and readable by all users
#   nomad job run -var program="$python" jobspecs/jobspec/jobspec.nomad.hcl # if it is below /tmp or /var/tmp
#   gangd submit -var python="$python" -o model jobspecs/jobspec/train.nomad.hcl

variable "python" {
  description = "An interpreter with PyTorch, on every node."
  default     = "python3"
}

variable "gpus_per_node" {
  type    = number
  default = 1
}

variable "steps" {
  type    = number
  default = 100
}

variable "interface" {
  description = "The network interface for gloo, which the CPU uses. If empty, the one with the node's address."
  default     = ""
}

job "train" {
  type = "batch"

  meta {
    gangd_checkpoint        = "true"
    gangd_checkpoint_layout = "merged"
    gangd_estimate          = "2m"
    gangd_files             = "../finetune/train.py"
  }

  group "workers" {
    count = 2

    task "train" {
      driver = "exec"

      # One process per node. For one per GPU, replace RANK and WORLD_SIZE below with gangd_processes = "gpu" in meta.
      config {
        command = var.python
        args = [
          "${GANGD_FILES_DIR}/train.py", "--steps=${var.steps}", "--step-seconds=0.1", "--format=rank0",
          "--checkpoint-dir=${GANGD_CHECKPOINT_DIR}", "--output-dir=${GANGD_OUTPUT_DIR}",
        ]
      }

      env = merge(
        { RANK = "${NOMAD_ALLOC_INDEX}", WORLD_SIZE = "2", OMP_NUM_THREADS = "1" },
        var.interface == "" ? {} : { GLOO_SOCKET_IFNAME = var.interface },
      )

      resources {
        cpu    = 200 * var.gpus_per_node
        memory = 2048 * var.gpus_per_node

        device "nvidia/gpu" {
          count = var.gpus_per_node
        }
      }
    }
  }
}

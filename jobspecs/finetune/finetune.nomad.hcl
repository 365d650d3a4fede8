# A template for an unmodified PyTorch training script. See docs/guides/training.md.
# train.py uses DDP or FSDP, and saves on a signal. Under torchrun or accelerate, a rank in gangd's logs
# is a node's launcher with all of its workers.
#
#   nomad job run -var python=/opt/venv/bin/python -var script=/opt/train.py jobspecs/finetune/finetune.nomad.hcl
#   gangd submit -o model jobspecs/finetune/finetune.gang.hcl

variable "python" {
  type        = string
  description = "A Python interpreter with PyTorch, at the same path on every node."
}

variable "script" {
  type        = string
  description = "The absolute path of train.py on every node."
}

variable "launcher" {
  type        = string
  default     = "direct"
  description = "What starts the workers: direct (gangd itself), torchrun or accelerate."
}

variable "interface" {
  type        = string
  default     = ""
  description = "The network interface between nodes. If empty, gloo uses the one with the node's address, and NCCL chooses."
}

variable "memory" {
  type        = number
  default     = 0
  description = "MiB for all ranks of a member together, in place of memory_per_gpu."
}

variable "cpu_per_gpu" {
  type        = number
  default     = 2000
  description = "MHz for each GPU of a member."
}

variable "memory_per_gpu" {
  type        = number
  default     = 14336
  description = "MiB of host memory for each GPU of a member."
}

# torch.distributed.checkpoint unpickles what its peers send, and any local process can join as a peer.
# Use "" only if the Nomad clients do not run as root, or if you trust all code in the cluster.
variable "run_as" {
  type        = string
  default     = "tenant"
  description = "With tenant, each tenant runs as its own Unix user, and a gang can set cpu and memory."
}

locals {
  interfaces = { for name in ["GLOO_SOCKET_IFNAME", "NCCL_SOCKET_IFNAME"] : name => var.interface if var.interface != "" }

  launchers = {
    direct = []
    torchrun = [
      "-m", "torch.distributed.run",
      "--nnodes=${GROUP_WORLD_SIZE}", "--node-rank=${GROUP_RANK}", "--nproc-per-node=${GANGD_GPUS_PER_NODE}",
      "--master-addr=${MASTER_ADDR}", "--master-port=${MASTER_PORT}",
    ]
    accelerate = [
      "-m", "accelerate.commands.launch", "--multi_gpu",
      "--num_machines=${GROUP_WORLD_SIZE}", "--machine_rank=${GROUP_RANK}", "--num_processes=${GANGD_GPUS}",
      "--main_process_ip=${MASTER_ADDR}", "--main_process_port=${MASTER_PORT}",
    ]
  }
}

job "finetune" {
  type        = "batch"
  datacenters = ["*"]

  meta {
    gangd_cpu_per_gpu    = var.cpu_per_gpu
    gangd_memory_per_gpu = var.memory > 0 ? 0 : var.memory_per_gpu
  }

  parameterized {
    payload       = "forbidden"
    meta_required = ["gangd_lane"]
  }

  group "member" {
    restart {
      attempts = 0
      mode     = "fail"
    }
    reschedule {
      attempts  = 0
      unlimited = false
    }

    task "train" {
      driver = "gang"

      config {
        protocol  = "none"
        processes = var.launcher == "direct" ? "gpu" : "node"
        command   = var.python
        args = concat(local.launchers[var.launcher], [
          var.script,
          "--checkpoint-dir=${GANGD_CHECKPOINT_DIR}",
          "--output-dir=${GANGD_OUTPUT_DIR}",
          "--strategy=${GANGD_PARAM_strategy}",
          "--format=${GANGD_PARAM_format}",
          "--steps=${GANGD_PARAM_steps}",
          "--step-seconds=${GANGD_PARAM_step_seconds}",
        ])

        # Overrides need an unprivileged user.
        run_as          = var.run_as
        allow_overrides = var.run_as == "" ? [] : ["cpu", "memory"]

        checkpoint_layout = "merged"
        checkpoint_signal = "SIGUSR1"
        stop_signal       = "SIGTERM"

        env = merge(local.interfaces, {
          OMP_NUM_THREADS = "1"

          # Defaults for params that a gang omits.
          GANGD_PARAM_strategy     = "ddp"
          GANGD_PARAM_format       = "dcp"
          GANGD_PARAM_steps        = "200"
          GANGD_PARAM_step_seconds = "0"
        })
      }

      # The minimum. The amounts per GPU in meta raise it.
      resources {
        cpu    = 100
        memory = var.memory > 0 ? var.memory : 256
      }
    }
  }
}

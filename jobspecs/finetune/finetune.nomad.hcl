# A template for an unmodified PyTorch training script. See docs/guides/training.md.
# train.py uses DDP or FSDP, and saves on a signal. Under torchrun or accelerate, a rank in gangd's logs
# is a node's launcher with all of its workers. On `gangd dev`, add -var interface=lo.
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
  default     = "eth0"
  description = "The network interface between nodes; lo in the development cluster."
}

variable "memory" {
  type        = number
  default     = 2048
  description = "MiB for all workers of a node together."
}

locals {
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

        checkpoint_layout = "merged"
        checkpoint_signal = "SIGUSR1"
        stop_signal       = "SIGTERM"

        env {
          GLOO_SOCKET_IFNAME = var.interface
          NCCL_SOCKET_IFNAME = var.interface
          OMP_NUM_THREADS    = "1"

          # Defaults for params that a gang omits.
          GANGD_PARAM_strategy     = "ddp"
          GANGD_PARAM_format       = "dcp"
          GANGD_PARAM_steps        = "200"
          GANGD_PARAM_step_seconds = "0"
        }
      }

      resources {
        cpu    = 100
        memory = var.memory
      }
    }
  }
}

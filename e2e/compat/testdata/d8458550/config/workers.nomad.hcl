# One process with two GPUs. It loses the variables of a torchrun worker, except RANK, which its script reads.
job "workers" {
  type = "batch"

  meta {
    gangd_tenant = "acme"
  }

  group "workers" {
    task "report" {
      driver = "exec"

      config {
        command = "/bin/sh"
        args    = ["-ec", "echo rank $RANK, $(printenv LOCAL_RANK || echo no local rank) >$GANGD_OUTPUT_DIR/report"]
      }
      resources {
        cpu    = 200
        memory = 256

        device "nvidia/gpu" {
          count = 2
        }
      }
    }
  }
}

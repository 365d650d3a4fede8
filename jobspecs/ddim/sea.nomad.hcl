# A gang as a Nomad job; see docs/guides/gangs.md. The development cluster maps this namespace to a tenant.
#
#   nomad job run jobspecs/ddim/sea.nomad.hcl

job "sea" {
  type      = "batch"
  namespace = "gangs"
  node_pool = "all" # of the task below; gangd chooses the nodes of the ranks

  group "gang" {
    task "gang" {
      driver = "gang"

      # The attributes of a gang file.
      config {
        template      = "ddim"
        gpus          = 16
        gpus_per_node = 8

        checkpoint {}

        params = {
          prompt = "a red ball bounces over a blue sea"
          steps  = 30
        }
      }

      # The task only reports on the gang. This is taken from a node, and does not go to the ranks.
      resources {
        cpu    = 10
        memory = 16
      }
    }
  }
}

# Every block of a scenario, in the order of docs/reference/scenario.md.

cluster {
  node "n" {}
}
gang "train" {
  gpus     = 8
  duration = "1m"

  exit { after = "10s" }
  checkpoint {}
  topology {}
}
event {
  at   = "5s"
  kind = "drain"
  node = "n"
}
maintenance "paper" {
  from  = "1h"
  until = "2h"
}

checkpoints {}
start {}
parking { models = 1 }
weights {
  model "wan" { size = "1GiB" }
}
pool "h100" {
  gpu          = "H100-80GB"
  max          = 1
  hourly_price = 1
}
autoscaling {}

tier "interactive" {}
fairness {}
tenant "research" {}
organization "lab" {}
model "wan" {}

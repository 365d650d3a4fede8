cluster {
  node "n" {
    count = 2
  }
}
start { lane_idle = "2m" }
tier "production" { target_wait = "10s" }
model "wan" { load = "40s" }
model "flux" {
  load     = "20s"
  min_warm = 2
}

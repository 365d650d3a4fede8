# Each gang takes the whole idle cluster or can never fit, so the results do not depend on the scheduling policy.
cluster {
  node "n" {
    count = 1
  }
}
model "wan" {
  load = "10s"
}
gang "film" {
  gpus     = 8
  duration = "100s"
  model    = "wan"
  tenant   = "studio"
}
gang "giant" {
  at       = "120s"
  gpus     = 64
  duration = "1s"
}
gang "cancelled" {
  at       = "130s"
  gpus     = 8
  duration = "1h"
}
event {
  at   = "160s"
  kind = "cancel"
  gang = "cancelled"
}

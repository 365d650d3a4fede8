# The worked example of docs/internals/scheduling.md. It needs no cluster:
#
#   gangd sim scheduling.hcl
#
# Gangs are in the production tier unless they name another. The scheduler knows each duration as an exact estimate.

cluster {
  node "n" { # n-0 to n-3, with eight GPUs each
    count  = 4
    fanout = { leaf = 2 }
  }
}

model "wan" {
  load = "40s"
}

gang "clip" {
  tenant   = "studio"
  gpus     = 8
  duration = "2m"
  model    = "wan"
}

# Placement: it takes a whole leaf.
gang "train" {
  tenant   = "lab"
  gpus     = 16
  duration = "6m"

  checkpoint {
    every = "1m"
    cost  = "5s"
  }
}

# Order: film arrives after tune, and passes it because its tenant has used less.
gang "tune" {
  at       = "10s"
  tenant   = "lab"
  gpus     = 16
  duration = "2m"
}

gang "film" {
  at       = "20s"
  tenant   = "studio"
  gpus     = 16
  duration = "5m"
  model    = "wan"

  checkpoint {
    every = "1m"
    cost  = "5s"
  }
}

# Backfill: it ends before film is due. With a duration of "3m" it has to wait.
gang "eval" {
  at       = "30s"
  tenant   = "lab"
  gpus     = 8
  duration = "1m"
}

# Preemption: the cluster is full, and film's lanes have its model loaded.
gang "draft" {
  at       = "5m"
  tenant   = "studio"
  tier     = "interactive"
  gpus     = 8
  duration = "20s"
  model    = "wan"
}

# Warm lanes: it waits for one, although other GPUs are free.
gang "retake" {
  at       = "8m20s"
  tenant   = "studio"
  gpus     = 8
  duration = "30s"
  model    = "wan"
}

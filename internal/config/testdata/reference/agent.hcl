# Every block of an agent, in the order of docs/reference/configuration.md.

http {}
link {}
consul {}
nomad {}
blob { url = "file:///blobs" }
topology {}
start {}
limits {}
retention {}
weights {}

tls {
  cert_file = "gangd.pem"
  key_file  = "gangd.key"
}
auth { operator_token_file = "operator.token" }
nomad_login {
  mapping {
    nomad_policy = "research"
    tenant       = "research"
  }
}
nomad_namespace "research" { tenant = "research" }
audit { path = "audit.log" }

tier "interactive" {}
fairness {}
model "wan" {}

pool "h100" {
  gpu          = "H100-80GB"
  max          = 1
  hourly_price = 1
}
autoscaling {}
health_check { template = "gpu-check" }
required_check {}

videos {
  model "wan" {
    template = "wan"
    sizes    = ["64x64"]
    seconds  = [2]
    fps      = 8
    steps    = 8

    measured "64x64" {
      seconds = 2
      took    = { "1" = "10s" }
    }
    tier "production" { within = "5m" }
    input "hd" { type = "boolean" }
    checkpoint {}
  }
  limits {}
  classifier { url = "https://moderation.example" }
  cors { origins = ["https://app.example"] }
}

webhooks {}

tenant_defaults {
  budget {}
}
tenant "research" {
  budget {}
  videos {}
}
organization "lab" {
  budget {}
}

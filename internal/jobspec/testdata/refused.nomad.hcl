job "refused" {
  priority = 80
  periodic { cron = "@daily" }
  meta { gangd_teir = "background" }
  group "g" {
    network { mode = "bridge" }
    service { name = "board" }
    volume "v" {
      type   = "csi"
      source = "v"
    }
    task "t" {
      driver       = "docker"
      user         = "root"
      kill_timeout = "1m"
      artifact { source = "https://files.example/a.tgz" }
      vault {}
      identity {}
      config {
        image      = "registry.example/a:${NOMAD_ALLOC_INDEX}"
        args       = ["${NOMAD_TOKEN}", "${meta.rack}", "${NOMAD_PORT_none}"]
        privileged = true
        sysctl     = { a = "b" }
      }
      template {
        destination = "local/variable"
        data        = "{{ with nomadVar \"nomad/jobs\" }}{{ .key }}{{ end }}"
      }
      template {
        destination = "local/branch"
        data        = "{{ if eq (env \"NOMAD_ALLOC_INDEX\") \"0\" }}first{{ end }}"
      }
      template {
        destination = "local/loop"
        data        = "{{ range 100000 }}line{{ end }}"
      }
      template {
        destination = "local/source"
        source      = "/etc/shadow"
      }
      resources {
        device "amd/gpu" {}
      }
    }
  }
}

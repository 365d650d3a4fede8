#!/bin/bash
# Sets up what the installation page assumes: Consul, Nomad and a shared file system. Run in the VM, after
# nomad and consul were copied to /usr/bin.
set -euo pipefail

chmod 755 /usr/bin/{nomad,consul}
cat >/etc/environment <<END
NOMAD_ADDR=http://10.0.2.15:4646
GANGD_ADDR=https://10.0.2.15:4750
GANGD_CACERT=/root/gangd-secrets/ca.pem
GANGD_TOKEN_FILE=/root/gangd-secrets/operator.token
CURL_CA_BUNDLE=/root/gangd-secrets/ca.pem
END

# The VM mounts its own export. With nofail, systemd does not order that mount against remote-fs.target.
mkdir -p /srv/{export,alloc} /mnt/shared /etc/nfs.conf.d
echo '/srv/export 10.0.2.15(rw,no_root_squash,no_subtree_check)' >/etc/exports
printf '%s\n' '[nfsd]' grace-time=10 lease-time=10 >/etc/nfs.conf.d/short-grace.conf
mkfs.ext4 -q -m 0 /dev/vdb
cat >/etc/fstab <<END
/dev/vdb /srv/alloc ext4 defaults
10.0.2.15:/srv/export /mnt/shared nfs4 hard,nofail
END
systemctl daemon-reload
systemctl restart nfs-server
mount -a
chmod 711 /srv/alloc

mkdir -p /etc/{consul,nomad}.d
cat >/etc/consul.d/consul.hcl <<END
data_dir             = "/opt/consul"
bind_addr            = "10.0.2.15"
server               = true
bootstrap_expect     = 1
disable_update_check = true
END
cat >/etc/nomad.d/nomad.hcl <<END
data_dir             = "/opt/nomad"
bind_addr            = "10.0.2.15"
disable_update_check = true

server {
  enabled          = true
  bootstrap_expect = 1
  heartbeat_grace  = "60s"
}

client {
  alloc_dir         = "/srv/alloc"
  network_interface = "eth0"
  cpu_total_compute = 4000

  options = {
    "fingerprint.denylist" = "env_aws,env_azure,env_digitalocean,env_gce"
    "driver.denylist"      = "docker,java,qemu"
  }
}
END

# The units have the settings of HashiCorp's packages that affect child processes and shutdown.
for program in consul nomad; do
	cat >/etc/systemd/system/$program.service <<END
[Unit]
Wants=network-online.target
After=network-online.target

[Service]
ExecStart=/usr/bin/$program agent -config$([[ $program == nomad ]] || echo -dir) /etc/$program.d
KillMode=process
KillSignal=SIGINT
Restart=on-failure
LimitNOFILE=65536
TasksMax=infinity
OOMScoreAdjust=-1000

[Install]
WantedBy=multi-user.target
END
done
systemctl enable --quiet consul nomad

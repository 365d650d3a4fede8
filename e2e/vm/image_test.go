package vm

import (
	"strings"

	"github.com/gangd/gangd/gangd/client"
)

const imageJob = `job "image" {
  type = "batch"
  group "g" {
    task "t" {
      driver = "docker"
      config {
        image   = "127.0.0.1:5055/team/app:1"
        command = "sh"
        args    = ["-ec", "[ ! -e /old ]; chown 5 /bin/id; id -u >/nfs/result; id -u >/tmp/result; echo waiting; sleep 613"]
        volumes = ["/mnt/shared/image:/nfs", "/tmp:/tmp"]
      }
      resources {
        device "nvidia/gpu" { count = 1 }
      }
    }
  }
}`

// testImage runs a Docker job on Debian's kernel, with an agent that is not root.
func testImage(m machine) {
	m.upload("testdata/registry.py", "/root/registry.py")
	m.run(`cd "$(mktemp -d)"; programs=$(echo /bin/{sh,cat,chown,id,sleep,stat})
touch old .wh.old; install -d -m 1777 /mnt/shared/image; install -m 640 old /mnt/shared/image/of-root
tar chf 1.tar old $programs $(ldd $programs | grep -o '/[^ ]*\.so[^ ]*' | sort -u); tar cf 2.tar .wh.old
systemd-run --unit registry --collect --same-dir python3 /root/registry.py 1.tar 2.tar
sed -i 's/image_registries = \[\]/image_registries = ["127.0.0.1:5055"]/' /etc/gangd.d/policy.hcl; systemctl reload gangd`)
	defer m.run("systemctl stop registry; rm -rf /mnt/shared/image /tmp/result")
	m.retryUntilSuccess("curl -fsS http://127.0.0.1:5055/v2/")
	m.write("/root/image.nomad.hcl", imageJob)
	words := strings.Fields(m.run("gangd submit -detach image.nomad.hcl"))
	id := words[len(words)-1] // the ID follows any notes
	m.awaitLog(id, "waiting")
	inside := m.run("gangd exec " + id + " -- sh -c 'echo owners $(stat -c %u /bin/id /bin/sh /nfs/result); [ -e /nfs/of-root ] && ! cat /nfs/of-root'")
	m.requireText("the container's files", inside, "owners 5 0 0")
	m.requireText("the host's files", m.run("echo $(find /tmp/result /mnt/shared/image/result -uid +2099999999 | xargs cat)"), "0 0")
	limit := strings.TrimSpace(m.run(`grep -x '[0-9]*' "/sys/fs/cgroup$(cut -d: -f3 /proc/$(pgrep -fx 'sleep 613')/cgroup)/memory.max"`))
	// Ray reads this fixed path.
	cgroup := m.run("gangd exec " + id + " -- sh -c 'echo cgroup $(cat /proc/self/cgroup /sys/fs/cgroup/memory.max)'")
	m.requireText("the container's cgroup", cgroup, "cgroup 0::/ "+limit)
	m.run("gangd cancel " + id)
	m.awaitState(id, client.Cancelled)
}

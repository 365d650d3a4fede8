package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/gangd/gangd/internal/gang"
)

// aptLayer builds a layer with what this machine's apt-get needs to install /tmp/hello.deb.
const aptLayer = `
umask 022
mkdir -p deb/DEBIAN deb/opt root/etc/apt/apt.conf.d root/var/lib/dpkg root/var/cache/apt/archives root/var/log/apt root/usr/bin root/usr/sbin
echo installed >deb/opt/hello
printf 'Package: hello\nVersion: 1\nArchitecture: all\nMaintainer: none\nDescription: a file\n' >deb/DEBIAN/control
printf '#!/bin/sh\nchown app:app /opt/hello\n' >deb/DEBIAN/postinst; chmod +x deb/DEBIAN/postinst
cd root; mkdir -m 1777 tmp; dpkg-deb --root-owner-group --build ../deb tmp/hello.deb >&2
cp -L --parents /usr/share/dpkg/*table /usr/lib/apt/methods/file $(ldd /usr/lib/apt/methods/file | grep -o '/[^ ]*') .
ln -s /bin/dpkg usr/bin; ln -s /bin/sh usr/sbin/ldconfig; ln -s /bin/sh usr/sbin/start-stop-daemon; touch var/lib/dpkg/status
printf 'root:x:0:0::/root:/bin/sh\n_apt:x:42:65534::/:\napp:x:1000:1000::/home/app:/bin/sh\n' >etc/passwd
printf 'root:x:0:\napp:x:1000:\n' >etc/group
tar c .`

// dockerJob is a job for Nomad's Docker driver. Its format arguments are the user, image, script, volumes, username
// and password.
const dockerJob = `
job "habits" {
  type = "batch"
  group "g" {
    restart { attempts = 0 }
    reschedule { attempts = 0 }
    task "t" {
      driver = "docker"
      user   = %q
      config {
        image   = %q
        command = "sh"
        args    = ["-ec", %q]
        volumes = %s
        auth {
          username = %q
          password = %q
        }
      }
      resources {
        memory = 256
        device "nvidia/gpu" { count = 1 }
      }
    }
  }
}`

// testDockerIdioms runs, for two tenants, common patterns of jobs that were written for Nomad's Docker driver.
func testDockerIdioms(t *testing.T, c *testCluster) {
	c.unprivilegedUser()
	c.run("nomad", "job", "run", "-detach", "jobspecs/jobspec/jobspec.nomad.hcl")
	shared, err := os.MkdirTemp("/tmp", "gangd-bind-")
	must(t, err)
	defer os.RemoveAll(shared)
	must(t, os.Chmod(shared, os.ModeSticky|0o777))
	must(t, os.WriteFile(filepath.Join(shared, "of-root"), []byte("secret"), 0o640))
	must(t, os.MkdirAll(filepath.Join(shared, "closed/dir"), 0o700))
	build := exec.Command("sh", "-ec", aptLayer)
	build.Dir = t.TempDir()
	system, err := build.Output()
	must(t, err)
	origin := startPasswordRegistry(t)
	image := origin.push("team/habits:1", v1.Config{User: "app", WorkingDir: "/out/" + filepath.Base(shared)}, system,
		imageLayer(t, "sh", "apt-get", "cat", "chown", "diff", "dpkg", "dpkg-deb", "dpkg-split", "id", "mktemp", "rm", "setpriv", "sleep", "stat", "tar"))
	first, second := c.tenant("docker-first"), c.tenant("docker-second")
	submit := func(as *testCluster, user, script string, volumes ...string) gang.ID {
		as.env = append(as.env, "PATH="+c.bin+":"+os.Getenv("PATH"))
		job := fmt.Sprintf(dockerJob, user, image, script, gang.Encode(append(volumes, "/tmp:/out")), origin.username, origin.password)
		words := strings.Fields(as.run("gangd", "submit", "-detach", c.writeFile("habits.nomad.hcl", job)))
		return gang.ID(words[len(words)-1]) // the ID follows any notes
	}

	root := submit(first, "root", `apt-get install -y /tmp/hello.deb
		echo weights >result; echo secret >of-app; chown app:app of-app
		setpriv --reuid app --regid app --clear-groups sh -ec 'mktemp; id -un >$GANGD_OUTPUT_DIR/writer'
		echo waiting; until [ -e /done ]; do sleep 0.1; done`, "/tmp:/tmp/host", "/dev/shm:/dev/shm")
	c.awaitFirstAttemptLog(root, "waiting")
	requireSubstrings(t, c.readFile(shared, "result"), "weights")
	requireSubstrings(t, first.run("gangd", "exec", string(root), "--", "sh", "-c", "echo $(id -un; cat /opt/hello; stat -c %U /opt/hello)"), "root installed app")

	app := submit(first, "", `echo "$(id -un) in $HOME reads $(cat result)"; [ ! -e /opt/hello ]`)
	otherTenant := submit(second, "root", `for f in of-root result of-app; do [ -e $f ]; cat $f && exit 1; done; [ ! -e $NOMAD_TASK_DIR/../../.gangd ]`)
	unknown := submit(first, "nosuch", "id")
	closed := submit(first, "root", "id", shared+"/closed/dir:/x")
	c.awaitState(app, waitTimeout, gang.Succeeded)
	requireSubstrings(t, first.run("gangd", "logs", string(app)), "app in /home/app reads weights")
	c.awaitState(otherTenant, waitTimeout, gang.Succeeded)
	requireSubstrings(t, c.awaitState(unknown, waitTimeout, gang.Failed).Why, "nosuch")
	requireSubstrings(t, c.awaitState(closed, waitTimeout, gang.Failed).Why, "closed/dir")

	_, _ = first.tryRun("gangd", "exec", string(root), "--", "sh", "-c", ": >/done") // the gang may end first
	c.awaitState(root, waitTimeout, gang.Succeeded)
	output := t.TempDir()
	first.run("gangd", "download", string(root), output)
	requireSubstrings(t, c.readFile(output, "writer"), "app")

	c.awaitIdle(waitTimeout)
	c.awaitState(submit(first, "root", "for dir in / /etc /tmp /dev/shm /local; do : >$dir/litter; done"), waitTimeout, gang.Succeeded)
	c.requireSucceedsInUsedLanes(submit(first, "", `[ $(id -un) = app ]; for dir in / /etc /tmp /dev/shm /local; do [ ! -e $dir/litter ]; done`))
	c.awaitIdle(waitTimeout)
	for _, tenant := range []string{"docker-first", "docker-second"} {
		c.run("gangd", "model", "remove", "-all", "tenant-image:"+tenant+":"+strings.TrimSuffix(image, ":1"))
	}
}

package devfiles

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// bootScript sets up a fake host on which the nvidia module is loaded. The host's modprobe logs its arguments, and
// imitates the kernel.
const bootScript = `mkdir -p dev proc/driver/nvidia proc/sys/kernel sys/module bin
printf 'ModifyDeviceFiles: 1\nDeviceFileUID: 0\nDeviceFileGID: 44\nDeviceFileMode: 432\nRmMsg: ""\n' >proc/driver/nvidia/params
printf '195 nvidia\n234 nvidia-caps-imex-channels\n' >proc/devices
echo /bin/kmod >proc/sys/kernel/modprobe
cat >bin/kmod <<END
#!/bin/sh
cd $PWD; echo \$1 >>loaded
case \$1 in nvidia-uvm) echo 508 nvidia-uvm >>proc/devices;; nvidia-modeset) mkdir sys/module/nvidia_modeset;; esac
END
chmod +x bin/kmod; touch loaded
`

func runShell(t *testing.T, h Host, script string) string {
	t.Helper()
	cmd := exec.Command("/bin/sh", "-ec", script)
	cmd.Dir = string(h)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return strings.Join(strings.Fields(string(out)), " ")
}

func newHost(t *testing.T, script string) Host {
	if os.Geteuid() != 0 {
		t.Fatal("device files need root")
	}
	h := Host(t.TempDir())
	runShell(t, h, bootScript+script)
	return h
}

// The expected device numbers, modes and groups are the ones that nvidia-modprobe uses.
func TestPrepare(t *testing.T) {
	const (
		modeset = "nvidia-modeset=c3:fe,660,44"
		uvm     = "nvidia-uvm=1fc:0,666,0"
		tools   = "nvidia-uvm-tools=1fc:1,666,0"
	)
	for name, c := range map[string]struct{ script, loaded, files string }{
		"after boot":           {"", "nvidia-uvm nvidia-modeset", modeset + " " + uvm + " " + tools},
		"loaded without files": {"echo 508 nvidia-uvm >>proc/devices", "nvidia-modeset", modeset + " " + uvm + " " + tools},
		"outdated number":      {"mknod dev/nvidia-uvm c 507 0", "nvidia-uvm nvidia-modeset", modeset + " " + uvm + " " + tools},
		"operator's mode":      {"mknod -m 600 dev/nvidia-uvm c 508 0", "nvidia-uvm nvidia-modeset", modeset + " nvidia-uvm=1fc:0,600,0 " + tools},
		"operator's files":     {"echo 'ModifyDeviceFiles: 0' >proc/driver/nvidia/params", "nvidia-uvm nvidia-modeset", uvm + " " + tools},
		"no NVIDIA driver":     {"rm -r proc/driver/nvidia", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHost(t, c.script)
			for range 2 { // the second lane finds everything in place
				if err := h.Prepare(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			if got := runShell(t, h, "cat loaded"); got != c.loaded {
				t.Errorf("loaded %q, want %q", got, c.loaded)
			}
			if got := runShell(t, h, "cd dev; for f in $(LC_ALL=C ls -A); do stat -c %n=%t:%T,%a,%g $f; done"); got != c.files {
				t.Errorf("got  %s\nwant %s", got, c.files)
			}
		})
	}
}

func TestCreateIMEXChannel(t *testing.T) {
	h := newHost(t, "")
	if err := h.CreateIMEXChannel(7); err != nil {
		t.Fatal(err)
	}
	if got := runShell(t, h, "cd dev/nvidia-caps-imex-channels; stat -c %a .; stat -c %n=%t:%T,%a,%g *"); got != "755 channel7=ea:7,660,44" {
		t.Errorf("got %s", got)
	}
}

package keeper

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/opencontainers/cgroups"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/cgroup"
	"github.com/gangd/gangd/plugins/driver/keeper/gpus"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

// newGPUNode is a script that creates the files of a node that has just booted. Its modprobe only registers a major
// number that no driver has, so opening a file that the device filter allows fails with "No such device".
const newGPUNode = `mkdir -p dev/nvidia-caps-imex-channels proc/driver/nvidia sbin elsewhere
	echo 'ModifyDeviceFiles: 1' >proc/driver/nvidia/params
	printf '195 nvidia\n 61 nvidia-caps-imex-channels\n' >proc/devices
	printf '#!/bin/sh\n[ $1 = nvidia-uvm ] && echo " 60 nvidia-uvm" >>%s/proc/devices\n' $PWD >sbin/modprobe; chmod +x sbin/modprobe
	mknod dev/nvidia1 c 195 1
	for n in 0 2; do mknod dev/nvidia-caps-imex-channels/channel$n c 61 $n; done
	for n in 0 1 2; do mknod elsewhere/$n c 61 $n; done`

// reportDevices lists the channels that a rank sees, and then the files that it may open.
const reportDevices = `ls dev/nvidia-caps-imex-channels; echo allowed:
	for file in dev/nvidia* elsewhere/*; do
		case $(cat $file 2>&1) in *"No such device"*) echo $file;; esac
	done`

type firstGPU struct{ unusedGPUs }

func (firstGPU) Minor(string) (int, error) { return 0, nil }

func TestGPUs_DevicesOfALane(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Fatal("device files need root")
	}
	const uvm = " allowed: dev/nvidia-uvm dev/nvidia-uvm-tools "
	for name, c := range map[string]struct {
		tenant  string
		runAs   bool
		devices []string
		script  string
		want    string
		warning string
	}{
		"assigned channel":         {tenant: "acme", runAs: true, want: "channel1" + uvm + "elsewhere/1"},
		"tenant without a channel": {tenant: "other", runAs: true, want: "channel0" + uvm + "elsewhere/0"},
		"lane for many tenants":    {tenant: "acme", want: "channel0" + uvm + "elsewhere/0"},
		"operator allows all channels": {
			devices: []string{"/dev/nvidia-caps-imex-channels/*"}, want: "channel0 channel2" + uvm + "elsewhere/0 elsewhere/2",
		},
		"module is missing": {
			script: `printf '#!/bin/sh\necho Module $1 not found; exit 1' >sbin/modprobe`,
			want:   "channel0 allowed: elsewhere/0", warning: "Module nvidia-uvm not found",
		},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			spawner := sharedSpawner(t)
			defer spawner.Reset()
			runShell(t, root, newGPUNode+"\n"+c.script)
			k := newTestKeeper(t, lane.Config{RunAsTenant: c.runAs})
			k.cfg.Node = lane.Node{Devices: c.devices, IMEXChannels: map[string]int{"acme": 1, "zeta": 2}}
			k.cfg.Env["NVIDIA_IMEX_CHANNELS"] = "2"
			group, dir := newDeviceGroup(t)
			var warnings string
			prepareWith(t, k, &linkpb.Run{Tenant: c.tenant}, &gpus.Hook{
				NVML:  func() (gpus.NVML, error) { return firstGPU{}, nil },
				Warn:  func(message string) { warnings += message },
				Group: group, Spawner: spawner, Root: root,
			})
			if got := runShell(t, root, "echo $$ >"+dir+"/cgroup.procs; "+reportDevices); got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
			if !strings.Contains(warnings, c.warning) || c.warning == "" && warnings != "" {
				t.Errorf("got the warning %q, want %q", warnings, c.warning)
			}
		})
	}
}

// newDeviceGroup returns an empty cgroup that can filter devices, and its directory.
func newDeviceGroup(t *testing.T) (group cgroup.Group, dir string) {
	name := fmt.Sprintf("test-%d-keeper-devices", os.Getpid())
	if cgroups.IsCgroup2UnifiedMode() {
		dir = filepath.Join("/sys/fs/cgroup", name)
		group.V2 = dir
	} else {
		dir = filepath.Join("/sys/fs/cgroup/devices", name)
		group.Devices = dir
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := group.Remove(); err != nil {
			t.Error(err)
		}
	})
	return group, dir
}

// runShell runs a script in the ranks' mount namespace, and returns its output with all white space collapsed.
func runShell(t *testing.T, dir, script string) string {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	command := process.Command{Path: "/bin/sh", Argv: []string{"sh", "-ec", script}, Dir: dir, Env: []string{"PATH=" + process.DefaultPath}}
	prepared, err := sharedSpawner(t).Prepare(command)
	if err != nil {
		t.Fatal(err)
	}
	child, err := prepared.Start(w, w)
	w.Close()
	if err != nil {
		t.Fatal(err)
	}
	out, _ := io.ReadAll(r)
	<-child.Done()
	if child.Exit().Code != 0 {
		t.Fatalf("the script %v:\n%s", child.Exit(), out)
	}
	return strings.Join(strings.Fields(string(out)), " ")
}

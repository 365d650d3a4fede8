package gpus

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/node/devfiles"
	"github.com/gangd/gangd/plugins/driver/cgroup"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
)

// fakeNode creates the files that describe a node's devices. Links to real device files stand in for the GPUs' files,
// because only the device numbers matter.
func fakeNode(t *testing.T, files map[string]string) string {
	t.Helper()
	root := t.TempDir()
	for name, content := range files {
		path := filepath.Join(root, name)
		err := os.MkdirAll(filepath.Dir(path), 0o755)
		if target, ok := strings.CutPrefix(content, "link to "); ok && err == nil {
			err = os.Symlink(target, path)
		} else if err == nil {
			err = os.WriteFile(path, []byte(content), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func TestDevicesOf_ListsAllowedDevices(t *testing.T) {
	root := fakeNode(t, map[string]string{
		"proc/devices": "Character devices:\n  1 mem\n195 nvidia\n234 nvidia-caps\n508 nvidia-uvm\n\nBlock devices:\n  7 loop\n",
		"proc/driver/nvidia/capabilities/gpu3/mig/gi1/access":     "DeviceFileMinor: 12\nDeviceFileMode: 292\n",
		"proc/driver/nvidia/capabilities/gpu3/mig/gi1/ci0/access": "DeviceFileMinor: 13\nDeviceFileMode: 292\n",
		"proc/driver/nvidia/capabilities/gpu4/mig/gi1/access":     "DeviceFileMinor: 147\nDeviceFileMode: 292\n",
		"dev/infiniband/uverbs0":                                  "link to /dev/zero",
		"dev/infiniband/by-path/x":                                "a directory is no device",
		"dev/dri/renderD128":                                      "link to /dev/full",
		"dev/sound":                                               "link to /dev/random",
	})
	got, err := devicesOf(root, []int{3, 5}, []string{"/dev/dri/*"})
	if err != nil {
		t.Fatal(err)
	}
	want := []cgroup.Device{
		{Major: 508, Minor: cgroup.AnyMinor},
		{Major: 195, Minor: 3}, {Major: 234, Minor: 12}, {Major: 234, Minor: 13},
		{Major: 195, Minor: 5},
		{Major: 1, Minor: 5}, {Major: 1, Minor: 7},
	}
	got = got[len(defaultDevices):]
	if !slices.Equal(got, want) {
		t.Errorf("devices besides the default ones:\ngot  %v\nwant %v", got, want)
	}
}

func TestDevicesOf_UnknownDevices(t *testing.T) {
	for want, files := range map[string]map[string]string{
		"the kernel module nvidia-caps is not loaded": {"proc/devices": "195 nvidia\n", "proc/driver/nvidia/capabilities/gpu3/mig/gi1/access": "DeviceFileMinor: 1\n"},
		"read the device of a MIG instance in":        {"proc/devices": "9 nvidia-caps\n", "proc/driver/nvidia/capabilities/gpu3/mig/gi1/access": "DeviceFileMinor: x\n"},
	} {
		if _, err := devicesOf(fakeNode(t, files), []int{3}, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestViewOf_IsUnknownWithAdditionalGPUs(t *testing.T) {
	own := append([]cgroup.Device{{Major: devfiles.NVIDIAMajor, Minor: 3}, {Major: devfiles.NVIDIAMajor, Minor: 3}}, defaultDevices...)
	if got := viewOf(own, 1); got != launch.ViewLane {
		t.Errorf("with the lane's GPU: got %v, want ViewLane", got)
	}
	if got := viewOf(append(own, cgroup.Device{Major: devfiles.NVIDIAMajor, Minor: 0}), 1); got != launch.ViewUnknown {
		t.Errorf("with another GPU: got %v, want ViewUnknown", got)
	}
}

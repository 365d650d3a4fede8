package gpus

import (
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/lane"
)

func TestLimitWarnings_NameLowLimits(t *testing.T) {
	for _, c := range []struct {
		sharedMiB, lockedBytes uint64
		want                   string
	}{
		{sharedMiB: 1024, lockedBytes: unix.RLIM_INFINITY},
		{sharedMiB: 64, lockedBytes: unix.RLIM_INFINITY, want: "/dev/shm has 64 MiB free"},
		{sharedMiB: 2048, lockedBytes: 8 << 20, want: "they can lock 8192 KiB"},
	} {
		got := strings.Join(limitWarnings(c.sharedMiB, c.lockedBytes), "\n")
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestHook_WarnsOfReplacedEnv(t *testing.T) {
	t.Setenv("NVIDIA_VISIBLE_DEVICES", "all")
	c := lane.Config{Command: "/bin/true", GPUs: []lane.GPU{{UUID: "a"}}}
	c.Env = map[string]string{"CUDA_VISIBLE_DEVICES": "4,5", "CUDA_DEVICE_ORDER": "PCI_BUS_ID", "NVIDIA_VISIBLE_DEVICES": "all"}
	var warnings []string
	h := Hook{Warn: func(message string) { warnings = append(warnings, message) }}
	h.warnOfReplacedEnv(&launch.LaneDraft{Lane: c, Program: launch.TemplateProgram(c), CgroupView: launch.ViewLane})
	if len(warnings) != 1 || !strings.Contains(warnings[0], "ignoring CUDA_VISIBLE_DEVICES=4,5") {
		t.Errorf("got warnings %q, want one about CUDA_VISIBLE_DEVICES", warnings)
	}
}

package task

import (
	"testing"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

func TestMountsOf_RejectsMountsThatBreakTheLane(t *testing.T) {
	for m, valid := range map[plugin.TaskMount]bool{
		{TaskPath: "/models"}: true, {TaskPath: "/run/gangd2"}: true, {TaskPath: "/data", HostPath: "/data/"}: true,
		{TaskPath: "/"}: false, {TaskPath: "/data"}: false, {TaskPath: "."}: false, {TaskPath: "/run"}: false, {TaskPath: "/run/gangd/x"}: false,
		{TaskPath: "/models", Propagation: "bidirectional"}: false,
	} {
		_, err := mountsOf(plugin.TaskConfig{AllocDir: "/data/alloc", Name: "t", Mounts: []plugin.TaskMount{m}}, "/run/gangd")
		if valid != (err == nil) {
			t.Errorf("%+v: %v", m, err)
		}
	}
}

func TestCheckPinning_RequiresExactlyThePinnedGPUs(t *testing.T) {
	for pinned, valid := range map[string]bool{"": true, "b,a": true, "a": false, "a,c": false, "a,b,c": false} {
		err := checkPinning(plugin.TaskConfig{
			Env:       map[string]string{taskconfig.PinnedVariable: pinned},
			DeviceEnv: map[string]string{gpuPrefix + "a": "0:a", gpuPrefix + "b": "1:b"},
		})
		if valid != (err == nil) {
			t.Errorf("pinned to %q: %v", pinned, err)
		}
	}
}

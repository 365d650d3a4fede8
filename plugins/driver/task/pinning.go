package task

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// checkPinning refuses a lane that did not get exactly its GPUs from a shared device group.
func checkPinning(task plugin.TaskConfig) error {
	list := task.Env[taskconfig.PinnedVariable]
	if list == "" {
		return nil
	}
	gpus, _ := gpusOf(task.DeviceEnv, task.Env) // empty on error
	got := lane.Config{GPUs: gpus}.UUIDs()
	want := strings.Split(list, ",")
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		return fmt.Errorf("%s, probably because another job took one: got %v, want %v", taskconfig.WrongGPUs, got, want)
	}
	return nil
}

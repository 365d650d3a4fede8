package devcluster

import (
	"testing"

	nomadapi "github.com/hashicorp/nomad/api"
)

func TestEnableParking_AddsTheBudgetToTheTasksMemory(t *testing.T) {
	task := &nomadapi.Task{Config: map[string]any{}, Resources: &nomadapi.Resources{MemoryMB: new(2048)}}
	enableParking(&nomadapi.Job{TaskGroups: []*nomadapi.TaskGroup{{Tasks: []*nomadapi.Task{task}}}}, 64)
	if task.Config["park_memory"] != "64MiB" || *task.Resources.MemoryMB != 2112 {
		t.Errorf("config %v, memory %d", task.Config, *task.Resources.MemoryMB)
	}
}

func TestOptions_RejectAnInvalidParkingBudget(t *testing.T) {
	for _, mib := range []int{-1, maxParkMiB + 1} {
		requireMentions(t, Options{Nodes: 1, Ports: Ports{DefaultBasePort}, ParkMiB: mib}.Validate(), "-park-mib")
	}
}

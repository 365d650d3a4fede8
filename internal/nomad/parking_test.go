package nomad

import (
	"strings"
	"testing"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

func parkingTemplate(memoryMiB int) *api.Job {
	job := gangTemplate()
	task := job.TaskGroups[0].Tasks[0]
	task.Config[taskconfig.ParkMemory] = "1GiB"
	task.Resources = &api.Resources{MemoryMB: &memoryMiB}
	return job
}

func TestCheckTemplate_ParkMemoryIsPartOfMemory(t *testing.T) {
	if err := checkTemplate(parkingTemplate(1025), Driver); err != nil {
		t.Error(err)
	}
	if err := checkTemplate(parkingTemplate(1024), Driver); err == nil || !strings.Contains(err.Error(), "park_memory: 1024MiB must be less") {
		t.Errorf("park_memory equal to the task's memory: got %v, want an error about park_memory", err)
	}
}

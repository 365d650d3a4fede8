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

func TestPinTemplate_AddsExtraMemory(t *testing.T) {
	for memoryMax, wantMax := range map[int]int{0: 0, 3000: 3500, -1: -1} {
		job := newTemplate("parks", "true")
		r := &api.Resources{MemoryMB: new(2000), MemoryMaxMB: new(memoryMax)}
		job.TaskGroups[0].Tasks[0].Resources = r
		_, err := pinTemplate(job, LaneRequest{UUIDs: []string{"a"}, ExtraMiB: 500})
		if err != nil || *r.MemoryMB != 2500 || *r.MemoryMaxMB != wantMax {
			t.Errorf("memory_max = %d: got %d and %d MiB, %v; want 2500 and %d", memoryMax, *r.MemoryMB, *r.MemoryMaxMB, err, wantMax)
		}
	}
}

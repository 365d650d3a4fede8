package nomad

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
)

// The expectations follow hostVolumeIsAvailable in Nomad's scheduler.
func TestAddVolumes_Modes(t *testing.T) {
	for mode, readOnly := range map[string]bool{"single-node-reader-only": true, "single-node-multi-writer": true, "single-node-writer": false} {
		group := template("modes", "true").TaskGroups[0]
		addVolumes(group, &gang.Overrides{Volumes: []gang.Volume{{Source: "d", ReadOnly: true, AccessMode: mode, AttachmentMode: "file-system"}}})
		v := group.Volumes["gangd_d"]
		if v.AccessMode != mode || v.AttachmentMode != "file-system" || v.ReadOnly != readOnly || !*group.Tasks[0].VolumeMounts[0].ReadOnly {
			t.Errorf("%s: got %+v", mode, v)
		}
		if dropVolumeModes(group); v.AccessMode+v.AttachmentMode != "" || !v.ReadOnly {
			t.Errorf("%s, before Nomad 1.10: got %+v", mode, v)
		}
	}
}

func TestPinned_ResourcesPerGPU(t *testing.T) {
	for overrides, want := range map[*gang.Overrides][3]int{ // cpu, memory, memory_max
		nil:                                   {500, 2000, 2000},
		{Resources: gang.Need{MemoryMiB: 50}}: {500, 50, 0},
		{MemoryMaxMiB: 1500}:                  {500, 1500, 1500},
	} {
		job := template("scaled", "true")
		job.Meta = map[string]string{"gangd_cpu_per_gpu": "100", "gangd_memory_per_gpu": "1000"}
		r := &api.Resources{CPU: new(500), MemoryMB: new(256), MemoryMaxMB: new(512)}
		job.TaskGroups[0].Tasks[0].Resources = r
		_, err := pinned(job, LaneOrder{UUIDs: []string{"a", "b"}, Overrides: overrides})
		if got := [3]int{*r.CPU, *r.MemoryMB, value(r.MemoryMaxMB)}; err != nil || got != want {
			t.Errorf("%+v: got %v, %v, want %v", overrides, got, err, want)
		}
	}
}

func TestCheckTemplate_ResourcesPerGPU(t *testing.T) {
	job := template("scaled", "true")
	job.Meta = map[string]string{"gangd_cpu_per_gpu": "100", "gangd_memory_per_gpu": "16GiB"}
	task := job.TaskGroups[0].Tasks[0]
	task.Resources = &api.Resources{Cores: new(2)}
	if got := fmt.Sprint(checkTemplate(job, task.Driver)); !strings.Contains(got, "number of MiB") || !strings.Contains(got, "cores cannot") {
		t.Errorf("got %s", got)
	}
}

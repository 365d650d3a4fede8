package nomad

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/hashicorp/nomad/api"
	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/gang"
)

// The expectations follow hostVolumeIsAvailable in Nomad's scheduler.
func TestAddVolumes_Modes(t *testing.T) {
	for mode, readOnly := range map[string]bool{"single-node-reader-only": true, "single-node-multi-writer": true, "single-node-writer": false} {
		group := newTemplate("modes", "true").TaskGroups[0]
		addVolumes(group, &gang.Overrides{Volumes: []gang.Volume{{Source: "d", ReadOnly: true, AccessMode: mode, AttachmentMode: "file-system"}}})
		v := group.Volumes["gangd_d"]
		if v.AccessMode != mode || v.AttachmentMode != "file-system" || v.ReadOnly != readOnly || !*group.Tasks[0].VolumeMounts[0].ReadOnly {
			t.Errorf("%s: got volume %+v, want the requested modes and a read-only mount", mode, v)
		}
		dropVolumeModes(group)
		if v.AccessMode+v.AttachmentMode != "" || !v.ReadOnly {
			t.Errorf("%s, before Nomad 1.10: got volume %+v, want it read-only and without modes", mode, v)
		}
	}
}

func TestPinTemplate_ScalesResourcesPerGPU(t *testing.T) {
	for overrides, want := range map[*gang.Overrides][3]int{ // cpu, memory, memory_max
		nil:                                   {500, 2000, 2000},
		{Resources: gang.Need{MemoryMiB: 50}}: {500, 50, 0},
		{MemoryMaxMiB: 1500}:                  {500, 1500, 1500},
	} {
		job := newTemplate("scaled", "true")
		job.Meta = map[string]string{"gangd_cpu_per_gpu": "100", "gangd_memory_per_gpu": "1000"}
		r := &api.Resources{CPU: new(500), MemoryMB: new(256), MemoryMaxMB: new(512)}
		job.TaskGroups[0].Tasks[0].Resources = r
		_, err := pinTemplate(job, LaneRequest{UUIDs: []string{"a", "b"}, Overrides: overrides})
		if got := [3]int{*r.CPU, *r.MemoryMB, value(r.MemoryMaxMB)}; err != nil || got != want {
			t.Errorf("%+v: got %v, %v, want %v", overrides, got, err, want)
		}
	}
}

// Gangs with equal profiles share lanes, so Nomad must get the same job for them.
func TestPinTemplate_ProfileDeterminesTheJob(t *testing.T) {
	jobs := make(map[gang.Profile]string)
	rapid.Check(t, func(t *rapid.T) {
		o := &gang.Overrides{Jobspec: new(gang.Jobspec), Volumes: []gang.Volume{{Source: "d"}}}
		random := rapid.Make[gang.Overrides]().Draw(t, "overrides")
		for _, pair := range [][2]any{{o, random}, {o.Jobspec, rapid.Make[gang.Jobspec]().Draw(t, "jobspec")}, {&o.Volumes[0], rapid.Make[gang.Volume]().Draw(t, "volume")}} {
			base := reflect.ValueOf(pair[0]).Elem()
			for i := range base.NumField() { // one field differs at a time
				before := reflect.ValueOf(base.Field(i).Interface())
				base.Field(i).Set(reflect.ValueOf(pair[1]).Field(i))
				job := newTemplate("profiled", "true")
				config := job.TaskGroups[0].Tasks[0].Config
				config["allow_overrides"] = []any{"volumes"}
				config["allow_volumes"] = []any{"d:rw"}
				if _, err := pinTemplate(job, LaneRequest{UUIDs: []string{"a"}, Overrides: o}); err != nil {
					t.Fatal(err)
				}
				profile := o.Profile()
				text := string(gang.Encode(job))
				if known, seen := jobs[profile]; seen && profile != "" && known != text {
					t.Fatalf("%s changes the job, but not the profile:\n%s\n%s", base.Type().Field(i).Name, known, text)
				}
				jobs[profile] = text
				base.Field(i).Set(before)
			}
		}
	})
}

func TestPinTemplate_MarksSingleUseLanes(t *testing.T) {
	for name, change := range map[string]func(*api.TaskGroup){
		"":    func(*api.TaskGroup) {},
		"env": func(g *api.TaskGroup) { g.Tasks[0].Env = map[string]string{"OUT": "/nfs/${NOMAD_SHORT_ALLOC_ID}"} },
		"file": func(g *api.TaskGroup) {
			g.Tasks[0].Templates = []*api.Template{{EmbeddedTmpl: new(`{{ env "NOMAD_ALLOC_ID" }}`)}}
		},
		"check": func(g *api.TaskGroup) { g.Services = []*api.Service{{}} },
		"port":  func(g *api.TaskGroup) { g.Networks = []*api.NetworkResource{{DynamicPorts: []api.Port{{Label: "p"}}}} },
	} {
		job := newTemplate("single", "true")
		change(job.TaskGroups[0])
		_, err := pinTemplate(job, LaneRequest{UUIDs: []string{"a"}, Overrides: &gang.Overrides{Jobspec: new(gang.Jobspec)}})
		if single := job.Meta["gangd_single_use"] != ""; err != nil || single != (name != "") {
			t.Errorf("change %q: got single use = %t and error %v, want single use after any change", name, single, err)
		}
	}
}

func TestCheckTemplate_ResourcesPerGPU(t *testing.T) {
	job := newTemplate("scaled", "true")
	job.Meta = map[string]string{"gangd_cpu_per_gpu": "100", "gangd_memory_per_gpu": "16GiB"}
	task := job.TaskGroups[0].Tasks[0]
	task.Resources = &api.Resources{Cores: new(2)}
	if got := fmt.Sprint(checkTemplate(job, task.Driver)); !strings.Contains(got, "number of MiB") || !strings.Contains(got, "cores cannot") {
		t.Errorf("got %s, want errors for the memory's unit and for cores", got)
	}
}

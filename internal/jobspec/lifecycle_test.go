package jobspec

import (
	"fmt"
	"strings"
	"testing"
)

func TestTranslate_SaysThatLaunchersJoin(t *testing.T) {
	const project = `"Config": {"command": "./train.sh"}, "Meta": {"gangd_project": "."}`
	for task, want := range map[string]struct{ caveat bool }{
		`"Config": {"command": "torchrun"}`:                         {caveat: true},
		`"Config": {"command": "torchrun", "args": ["--nnodes=2"]}`: {},
		`"Config": {"command": "python"}`:                           {},
		project:                                                     {caveat: true},
		project + `, "Env": {"PET_NNODES": "2"}`:                    {},
	} {
		for _, count := range []int{1, 2} {
			job := strings.Replace(fmt.Sprintf(minimalJob, "", task), `"Tasks"`, fmt.Sprintf(`"Count": %d, "Tasks"`, count), 1)
			got, err := Translate([]byte(job), Options{})
			hasNote := strings.Contains(fmt.Sprint(got.Notes), "torchrun")
			hasCaveat := strings.Contains(fmt.Sprint(got.Caveats), "torchrun")
			if err != nil || hasNote || hasCaveat != (want.caveat && count > 1) {
				t.Errorf("%s, count %d: got %v, %v, %v", task, count, got.Notes, got.Caveats, err)
			}
		}
	}
}

func TestTranslate_NotesOnlyWhatTheJobUses(t *testing.T) {
	const (
		command       = `"Config": {"command": "a"}`
		array         = `"Meta": {"gangd_array": "0-3"},`
		parameterized = `"ParameterizedJob": {},`
	)
	for name, c := range map[string]struct{ job, task, note string }{
		"a plain job":                 {"", command, ""},
		"a checkpoint":                {`"Meta": {"gangd_checkpoint": "true"},`, command, ""},
		"restarts":                    {"", command + `, "RestartPolicy": {"Attempts": 2}`, "an empty local/"},
		"an array":                    {array, command, ""},
		"an array's allocation index": {array, `"Config": {"command": "a", "args": ["$NOMAD_ALLOC_INDEX"]}`, "each element's index"},
		"a parameterized job":         {parameterized, command, ""},
		"a parameterized job's ID":    {parameterized, `"Config": {"command": "a", "args": ["$NOMAD_JOB_ID"]}`, "GANGD_GANG_ID"},
	} {
		got, err := Translate(fmt.Appendf(nil, minimalJob, c.job, c.task), Options{})
		if err != nil || (len(got.Notes) == 0) != (c.note == "") || !strings.Contains(fmt.Sprint(got.Notes), c.note) {
			t.Errorf("%s: got %v, %v; want %q", name, got.Notes, err, c.note)
		}
	}
}

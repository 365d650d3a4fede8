package jobspec

import (
	"fmt"
	"strings"
	"testing"
)

func TestTranslate_NotesSeparateTorchruns(t *testing.T) {
	const project = `"Config": {"command": "./train.sh"}, "Meta": {"gangd_project": "."}`
	for task, want := range map[string]bool{
		`"Config": {"command": "torchrun"}`:                         true,
		`"Config": {"command": "torchrun", "args": ["--nnodes=2"]}`: false,
		`"Config": {"command": "python"}`:                           false,
		project:                                                     true,
		project + `, "Env": {"PET_NNODES": "2"}`:                    false,
	} {
		for _, count := range []int{1, 2} {
			job := strings.Replace(fmt.Sprintf(minimalJob, "", task), `"Tasks"`, fmt.Sprintf(`"Count": %d, "Tasks"`, count), 1)
			got, err := Translate([]byte(job), Options{})
			if err != nil || strings.Contains(fmt.Sprint(got.Notes), "torchrun") != (want && count > 1) {
				t.Errorf("%s, count %d: got %v, %v", task, count, got.Notes, err)
			}
		}
	}
}

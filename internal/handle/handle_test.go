package handle

import (
	"encoding/json"
	"strings"
	"testing"
)

func newJobVersion(index uint64, config map[string]any) Job {
	return Job{ID: "My_job", Type: "batch", CreateIndex: 10, Index: index, Submitted: int64(index),
		Tasks: []Task{{Count: 1, Definition: Definition{Driver: "gang", Config: config, Meta: map[string]string{"n": "8"}}}}}
}

func TestGang_SatisfiesVersion(t *testing.T) {
	first := newJobVersion(10, map[string]any{"gpus": 1})
	same := newJobVersion(30, map[string]any{"gpus": 1})
	other := newJobVersion(30, map[string]any{"gpus": 2})
	stopped := first
	recreated := same
	stopped.Index = 20
	stopped.Stopped = true
	recreated.CreateIndex = 30
	for name, c := range map[string]struct {
		ended     int64
		versions  []Job
		withdrawn string
		satisfies bool
	}{
		"restart after the end":   {15, []Job{first}, "", true},
		"update in place":         {0, []Job{same, first}, "", true},
		"ended after the update":  {35, []Job{same, first}, "", true},
		"run again after the end": {15, []Job{same, first}, "", false},
		"changed":                 {0, []Job{other, first}, "changed", false},
		"stopped and run again":   {0, []Job{same, stopped, first}, "stopped", false},
		"purged and run again":    {0, []Job{recreated}, "purged", false},
	} {
		g := Gang{Index: 10, Ended: c.ended}
		if why, satisfies := Withdrawn(10, c.versions), g.Satisfies(c.versions[0], c.versions); why != c.withdrawn || satisfies != c.satisfies {
			t.Errorf("%s: Withdrawn = %q and Satisfies = %v, want %q and %v", name, why, satisfies, c.withdrawn, c.satisfies)
		}
	}
}

func TestRequest_InterpolatesAndMergesPayload(t *testing.T) {
	job := newJobVersion(10, map[string]any{"gpus": "${NOMAD_META_n}", "args": []any{"$${RANK}"}, "params": []any{map[string]any{"a": "${NOMAD_META_N}"}}})
	job.Payload = []byte(`{"b": 1}`)
	text, err := job.Request()
	compact, _ := json.Marshal(json.RawMessage(text))
	if want := `{"args":["${RANK}"],"gpus":8,"labels":{"nomad/index":"10","nomad/job":"My_job"},"name":"my-job","params":{"a":"8","b":1}}`; string(compact) != want {
		t.Errorf("got %s, %v, want %s", compact, err, want)
	}
}

func TestRequest_Refusals(t *testing.T) {
	for want, change := range map[string]func(*Job){
		"config.tenant": func(j *Job) { j.Tasks[0].Config["tenant"] = "other" },
		"${attr.arch}":  func(j *Job) { j.Tasks[0].Config["gpu"] = "${attr.arch}" },
		"count is 2":    func(j *Job) { j.Tasks[0].Count = 2 },
		"2 tasks":       func(j *Job) { j.Tasks = append(j.Tasks, Task{}) },
		"env would not": func(j *Job) { j.Tasks[0].Blocks = []string{"env"} },
		"payload":       func(j *Job) { j.Payload = []byte("[]") },
	} {
		job := newJobVersion(10, map[string]any{"gpus": 1})
		change(&job)
		if _, err := job.Request(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestPlace_MoveReason(t *testing.T) {
	for place, want := range map[Place]bool{
		{NodeDraining: true}:                                true,
		{NodeDraining: true, GangEnded: true}:               false,
		{NodeIdle: true, GangRunning: true}:                 false,
		{NodeIdle: true, GangRunning: true, Age: idleGrace}: true,
	} {
		if got := place.MoveReason(); (got != "") != want {
			t.Errorf("%+v: MoveReason = %q, want a reason: %v", place, got, want)
		}
	}
}

package config

import (
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

func parseTrainingGang(body string) ([]gang.Spec, error) {
	return ParseGangs("train.hcl", []byte("gang \"train\" {\ntemplate = \"t\"\ngpus = 1\n"+body+"\n}\n"))
}

func TestParseGangs_ReadsTimeoutsAndRetention(t *testing.T) {
	specs, err := parseTrainingGang(`start_timeout = "1h"
		step_timeout = "30s"
		finish_timeout = "2m"
		checkpoint {
			stall_timeout = "5m"
			retain = "0s"
			resume_from = "train-3o0im9bc"
		}`)
	if err != nil {
		t.Fatal(err)
	}
	s := specs[0]
	if want := (gang.HangTimeouts{Start: time.Hour, Step: 30 * time.Second, Finish: 2 * time.Minute}); s.Timeouts != want {
		t.Errorf("timeouts = %+v, want %+v", s.Timeouts, want)
	}
	if s.StallTimeout() != 5*time.Minute || s.KeepsCheckpoints() || s.Checkpoint.ResumeFrom != "train-3o0im9bc" {
		t.Errorf("checkpoint = %+v", s.Checkpoint)
	}
}

func TestParseGangs_RejectsInvalidTimeoutsAndRetention(t *testing.T) {
	for field, body := range map[string]string{
		"step_timeout":  `step_timeout = "0s"`,
		"stall_timeout": `checkpoint { stall_timeout = "1s" }`,
		"retain":        `checkpoint { retain = "721h" }`,
		"resume_from":   `checkpoint { resume_from = "../other" }`,
	} {
		if _, err := parseTrainingGang(body); err == nil || !strings.Contains(err.Error(), "Invalid "+field) {
			t.Errorf("%s: got %v, want an error that names the invalid attribute", body, err)
		}
	}
}

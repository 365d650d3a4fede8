package jobspec

import (
	"encoding/json"
	"regexp"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

// Releases 0.1 to 0.3 serve any model that was not pushed with the template's own weights.
func TestWanTemplate_AcceptsAnyModelNameByDefault(t *testing.T) {
	job := parseFile(t, "../../jobspecs/wan/wan.nomad.hcl", "model=/models/other")
	if !regexp.MustCompile(`"GANGRUN_MODEL_NAMES": ?""`).Match(job) {
		t.Errorf("the names are restricted: %s", job)
	}
}

func TestTrainingTemplate_AcceptsAProjectAndExec(t *testing.T) {
	job := parseFile(t, "../../jobspecs/training/training.nomad.hcl", "python=/usr/bin/python3")
	allowed := regexp.MustCompile(`"allow_overrides": ?(\[[^]]*\])`).FindSubmatch(job)
	policy := new(gang.OverridePolicy)
	if allowed == nil || json.Unmarshal(allowed[1], &policy.Allow) != nil {
		t.Fatalf("the template has no allow_overrides: %s", job)
	}
	if err := policy.Check("a", &gang.Overrides{Project: []gang.Artifact{{}}, Args: []string{"train.py"}}); err != nil {
		t.Error(err)
	}
	if err := (gang.ExecLane{Tenant: "a", SingleUse: true, Policy: policy}).Check(); err != nil {
		t.Error(err)
	}
}

package jobspec

import (
	"encoding/json"
	"regexp"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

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

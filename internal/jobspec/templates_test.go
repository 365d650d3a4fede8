package jobspec

import (
	"regexp"
	"testing"
)

// Releases 0.1 to 0.3 serve any model that was not pushed with the template's own weights.
func TestWanTemplate_AcceptsAnyModelNameByDefault(t *testing.T) {
	job := parseFile(t, "../../jobspecs/wan/wan.nomad.hcl", "model=/models/other")
	if !regexp.MustCompile(`"GANGRUN_MODEL_NAMES": ?""`).Match(job) {
		t.Errorf("the names are restricted: %s", job)
	}
}

package jobspec

import (
	"fmt"
	"strings"
	"testing"
)

func TestTranslate_SuggestsMetaKeys(t *testing.T) {
	for key, want := range map[string]string{
		"project": "did you mean gangd_project?", "gangd_porject": "did you mean gangd_project?", "gang_project": "did you mean gangd_project?",
		"GANGD_TIER": "did you mean gangd_tier?", "gangd_colour": "use one of after,", "epochs": "list it in meta_optional",
	} {
		_, err := Translate(fmt.Appendf(nil, minimalJob, "", `"Config": {"command": "a"}`), Options{Meta: map[string]string{key: "."}})
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", key, err, want)
		}
	}
}

func TestEscapeHint(t *testing.T) {
	const src = "comand = \"sh\"\nargs = [\"${x:-a}\"]"
	for diagnostic, want := range map[string]bool{
		"j.hcl:2,10-11: Invalid expression":                              true,
		"j.hcl:3,13-14: Extra characters after interpolation expression": true,
		"j.hcl:1,1-7: Unsupported argument":                              false, "vars.hcl:3,1-7: Invalid value": false, "no such file": false,
	} {
		if got := escapeHint([]byte(diagnostic), []byte(src)); (got != "") != want {
			t.Errorf("%s: got %q", diagnostic, got)
		}
	}
}

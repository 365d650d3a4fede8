package jobspec

import (
	"fmt"
	"strings"
	"testing"
)

// Release 3bb55ab6 accepted these jobs, so they must still be accepted, with a note.
func TestTranslate_AcceptsWithNote(t *testing.T) {
	const templates = `"Config": {"command": "a"}, "Templates": `
	for _, c := range []struct{ task, value, note string }{
		{`"Config": {"command": "a", "args": ["exit ${PIPESTATUS[0]}"]}`, "exit ${PIPESTATUS[0]}", "Nomad would reject"},
		{`"Config": {"command": "a", "args": ["${KEY/a/b}"]}`, "${KEY/a/b}", "Nomad would reject"},
		{templates + `[{"DestPath": "f", "EmbeddedTmpl": "{{ envOrDefault \"TMPDIR\" \"/tmp\" }}"}]`, `"data":"/tmp"`, "TMPDIR counts as unset"},
		{templates + `[{"DestPath": "e", "Envvars": true, "EmbeddedTmpl": "A=1"}, {"DestPath": "f", "EmbeddedTmpl": "a{{ env \"A\" }}"}]`, `"data":"a1"`, "A comes from an earlier template"},
	} {
		got, err := Translate(fmt.Appendf(nil, minimalJob, "", c.task), Options{})
		if !strings.Contains(string(got.File), c.value) || !strings.Contains(fmt.Sprint(got.Notes), c.note) {
			t.Errorf("%s: got %s, %v, %v", c.task, got.File, got.Notes, err)
		}
	}
}

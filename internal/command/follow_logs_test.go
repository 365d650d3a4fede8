package command

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestSubmit_ShowsOneTracebackDuringRetries(t *testing.T) {
	states := life("sea", gang.Succeeded)
	for i := range states[4:] {
		states[4+i].Failures = 1 + i/3
	}
	address := start(t, &world{life: map[string][]gang.Status{"sea": states}})
	code, out, errOut := play(t.Context(), session{args: []string{"submit", "-"}, stdin: seaHCL, address: address})
	if code != exitOK || strings.Contains(out, "ValueError") || strings.Count(errOut, "ValueError: empty batch") != 1 {
		t.Errorf("exit %d\nstdout:\n%s\nstderr:\n%s", code, out, errOut)
	}
}

func TestSubmit_LogsGoToStandardError(t *testing.T) {
	address := start(t, &world{life: map[string][]gang.Status{"sea": life("sea", gang.Failed)}})
	code, out, errOut := play(t.Context(), session{args: []string{"submit", "-logs", "-json", "-"}, stdin: seaHCL, address: address})
	const end = "step 1\n==> attempt 2\ngangd  | rank 1 failed: exited with code 1\n"
	if code != exitRefused || !json.Valid([]byte(out)) || !strings.HasSuffix(errOut, end) || strings.Contains(errOut, "\x1b") {
		t.Errorf("exit %d\nstdout:\n%s\nstderr:\n%s", code, out, errOut)
	}
}

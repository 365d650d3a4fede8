package command

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func TestSubmit_ShowsOneTracebackDuringRetries(t *testing.T) {
	for _, c := range []struct {
		end              gang.State
		flag             string
		code, tracebacks int // tracebacks excludes those in the log
	}{{gang.Succeeded, "-logs=false", exit.OK, 1}, {gang.Failed, "-logs=false", exit.Refused, 1}, {gang.Failed, "-logs", exit.Refused, 0}} {
		states := lifecycle("sea", c.end)
		for i := range states[4:] {
			states[4+i].Failures = 1 + i/3
		}
		address := startAgent(t, &fakeScheduler{lifecycles: map[string][]ganginfo.Status{"sea": states}})
		code, out, errOut := runCLI(t.Context(), session{args: []string{"submit", c.flag, "-"}, stdin: testGangHCL, address: address})
		if code != c.code || strings.Contains(out, "ValueError") || strings.Count(errOut, "ValueError") != c.tracebacks || strings.Count(errOut, "gangd cancel") != 1 {
			t.Errorf("%v: exit %d\nstdout:\n%s\nstderr:\n%s", c, code, out, errOut)
		}
	}
}

func TestSubmit_LogsGoToStandardError(t *testing.T) {
	address := startAgent(t, &fakeScheduler{lifecycles: map[string][]ganginfo.Status{"sea": lifecycle("sea", gang.Failed)}})
	code, out, errOut := runCLI(t.Context(), session{args: []string{"submit", "-logs", "-json", "-"}, stdin: testGangHCL, address: address})
	const end = "step 1\n==> attempt 2\ngangd  | rank 1 failed: exited with code 1\n"
	if code != exit.Refused || !json.Valid([]byte(out)) || !strings.HasSuffix(errOut, end) || strings.Contains(errOut, "\x1b") {
		t.Errorf("exit %d\nstdout:\n%s\nstderr:\n%s", code, out, errOut)
	}
}

package command

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

func TestSubmit_ShowsOneTracebackDuringRetries(t *testing.T) {
	for _, c := range []struct {
		end              gang.State
		flag             string
		code, tracebacks int // besides those in the log
	}{{gang.Succeeded, "-logs=false", exitOK, 1}, {gang.Failed, "-logs=false", exitRefused, 1}, {gang.Failed, "-logs", exitRefused, 0}} {
		states := life("sea", c.end)
		for i := range states[4:] {
			states[4+i].Failures = 1 + i/3
		}
		address := start(t, &world{life: map[string][]gang.Status{"sea": states}})
		code, out, errOut := play(t.Context(), session{args: []string{"submit", c.flag, "-"}, stdin: seaHCL, address: address})
		if code != c.code || strings.Contains(out, "ValueError") || strings.Count(errOut, "ValueError") != c.tracebacks || strings.Count(errOut, "gangd cancel") != 1 {
			t.Errorf("%v: exit %d\nstdout:\n%s\nstderr:\n%s", c, code, out, errOut)
		}
	}
}

func TestFollower_ShowsOnlyNewTracebacks(t *testing.T) {
	var f follower
	for _, c := range []struct {
		line  string
		shown bool
	}{
		{"/alloc/e2ba24a0-f454-1aa5-e68e-074efd0c7746/train.py, pid 71: KeyError", true},
		{"/alloc/6e3555e4-bb69-6be9-cfea-225bd06962aa/train.py, pid 802: KeyError", false},
		{"/alloc/6e3555e4-bb69-6be9-cfea-225bd06962aa/train.py, pid 802: OSError", true},
	} {
		if got := f.formatFailure("sea", client.RankFailure{Traceback: []string{c.line, "====="}}); strings.Contains(got, c.line) != c.shown {
			t.Errorf("%v: got %s", c, got)
		}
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

package command

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// compareSession checks several command lines against one golden file.
func compareSession(t *testing.T, name string, s session, lines ...string) {
	t.Helper()
	var all []string
	for _, line := range lines {
		s.args = strings.Fields(line)
		code, out, errOut := runCLI(t.Context(), s)
		all = append(all, transcript(s, code, out, errOut))
	}
	commandtest.CompareGolden(t, name, strings.Join(all, "\n"))
}

func TestFilters(t *testing.T) {
	compareSession(t, "filters", session{address: startAgent(t, &fakeScheduler{gangs: testGangs()})},
		"status -state running,finished -since 10m -quiet", "status -tenant acme -limit 1", "status -state done",
		"status -sort oldest -cursor queue.0.0.1", "status -cursor 7", "status -since yesterday", "status -state pending",
		"cancel -tenant acme -dry-run", "cancel -all", "cancel -name moon", "cancel sea dune sea -json", "cancel sea moon",
		"cancel -tenant= -tier production", "cancel -all sea",
		"wait hill", "wait hill dune", "wait -name moon", "wait -name moon -state active", "wait -timeout 10ms sea")
}

func TestWait_SurvivesAFailover(t *testing.T) {
	t.Parallel()
	sched := &fakeScheduler{lifecycles: map[string][]ganginfo.Status{"sea": lifecycle("sea", gang.Failed)}}
	sched.gangs = sched.lifecycles["sea"][:1]
	sched.brokenStreams.Store(1)
	sched.leaderlessStreams.Store(1)
	code, out, errOut := runCLI(t.Context(), session{args: []string{"wait", "-all"}, address: startAgent(t, sched)})
	if code != exit.Refused || out != "sea-00000000 failed: rank 3 said: out of memory\n" {
		t.Errorf("exit %d: %s%s", code, out, errOut)
	}
}

func TestCancel_SuggestsNoRetryIfForbidden(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if r.Method == http.MethodGet {
			io.WriteString(w, `{"gangs": [{"id": "sea-00000000", "state": "queued"}], "total": 1}`)
			return
		}
		w.WriteHeader(http.StatusForbidden)
		io.WriteString(w, `{"error": {"code": "forbidden", "message": "permission denied"}}`)
	}))
	defer server.Close()
	code, _, errOut := runCLI(t.Context(), session{args: []string{"cancel", "-all"}, address: server.URL})
	if code != exit.Refused || errOut != "Error: permission denied\n" {
		t.Errorf("exit %d: %s", code, errOut)
	}
}

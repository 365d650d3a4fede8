package main

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// secretRun returns a run of a script with the secret variable TOKEN.
func (l *lab) secretRun(number int, token, script string) *linkpb.Run {
	run := l.scriptRun(number, script)
	run.Overrides = gang.Encode(gang.Overrides{Args: []string{"-c", script}, Env: map[string]string{"TOKEN": token}})
	run.SecretNames = []string{"TOKEN"}
	return run
}

func TestSecrets_FollowTheGangOfAReusedLane(t *testing.T) {
	l := newLab(t)
	events := l.collectEvents()
	c := l.withNomadPermissions(l.shellTask("reused", "false", runAsTenant+"\nprocesses = \"node\"\nallow_overrides = [\"args\", \"env\"]"))
	l.start(c)
	l.awaitReport("the admission request", isAdmit)
	for _, run := range []*linkpb.Run{
		l.secretRun(1, "first-value", `echo "1: $TOKEN" >&2`),
		l.secretRun(2, "second-value", `printf "2: $TOKEN is not first-value" >&2; exit 3`),
	} {
		l.admitFor(run)
		l.awaitReport("the Ready report", isReady)
		l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Run{Run: run}})
		l.awaitReport("the Ended report", isEnded)
	}

	const lastLine = "2: *** is not first-value"
	failure := l.awaitReport("the error", func(r *linkpb.KeeperReport) bool { return r.GetError() != nil }).GetError()
	if want := fmt.Sprintf("exited with code 3 (its last line: %s)", lastLine); failure.GetMessage() != want {
		t.Errorf("the error is %q, want %q", failure.GetMessage(), want)
	}
	log, err := os.ReadFile(l.dir(c.ID).Output("stderr"))
	l.must(err)
	if !strings.Contains(string(log), "| 1: ***\n") || !strings.Contains(string(log), "| "+lastLine+"\n") || strings.Contains(string(log), "second-value") {
		t.Errorf("the lane's log is:\n%s", log)
	}
	if shown := l.wait(c.ID).Message + events(); strings.Contains(shown, "is not") {
		t.Errorf("the task events quote the program: %s", shown)
	}
}

package main

import (
	"os"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/store/delivery/deliverytest"
)

// startWithSetup starts a gang with two ranks in a reusable lane.
func (l *lab) startWithSetup(o gang.Overrides) plugin.TaskConfig {
	l.t.Helper()
	c := l.shellTask("setup", "false", runAsTenant+"\nallow_overrides = [\"args\", \"command\", \"env\"]")
	run := l.tenantRun(userSpec(acmeID))
	run.SingleUse = true
	run.KeepFinalCheckpoint = true
	run.Overrides = gang.Encode(o)
	l.runFor(c, run)
	return c
}

func shellWithSetup(setup, script string) gang.Overrides {
	return gang.Overrides{Setup: setup, Command: "sh", Args: []string{"-ec", script}}
}

// awaitSetupOutput waits until the lane's standard error has text exactly once.
func (l *lab) awaitSetupOutput(id, text string) {
	l.t.Helper()
	eventually(l.t, "the setup prints "+text, func() bool {
		stderr, _ := os.ReadFile(l.dir(id).Output("stderr")) // the first line creates the file
		return strings.Count(string(stderr), text) == 1
	})
}

func (l *lab) requireSuccess() {
	l.t.Helper()
	if ended := l.awaitReport("the Ended report", isEnded).GetEnded(); ended.GetOutcome() != linkpb.Outcome_OUTCOME_SUCCEEDED {
		l.t.Fatalf("the gang did not succeed: %v", ended)
	}
}

func TestSetup_RunsOnceBeforeTheRanksWithTheirEnvironment(t *testing.T) {
	l := newLab(t)
	o := shellWithSetup(`sleep 0.2; echo 'echo "setup $1"' >env.sh; source env.sh $GREETING; echo "$PWD" >>count`, `test "$(cat count)" = "$PWD"; ! read input; echo program`)
	o.Env = map[string]string{"GREETING": "hello"}
	c := l.startWithSetup(o)
	l.requireSuccess()
	l.awaitOutput(c.ID, "program", 2)
	l.awaitSetupOutput(c.ID, "setup hello")
}

func TestSetup_CanInstallTheProgram(t *testing.T) {
	const install = `mkdir -p "$dir"; printf '#!/bin/sh\necho "installed $1"\n' >"$dir/date"; chmod +x "$dir/date"`
	for dir, command := range map[string]string{"$HOME/.local/bin": "date", ".venv/bin": "date", "tools": "tools/date"} {
		t.Run(dir, func(t *testing.T) {
			l := newLab(t)
			c := l.startWithSetup(gang.Overrides{Setup: "dir=" + dir + "; " + install, Command: command, Args: []string{"a  b"}})
			l.requireSuccess()
			l.awaitOutput(c.ID, "installed a  b", 2)
		})
	}
}

func TestSetup_InstallsAreOutputOnlyIfTheProgramChangesThem(t *testing.T) {
	l := newLab(t)
	const setup = `mkdir -p deps/empty ~/tools; printf 0 | tee deps/a deps/changed ~/tools/b ~/tools/edited; printf 1 >$GANGD_OUTPUT_DIR/versions`
	l.startWithSetup(shellWithSetup(setup, `printf 2 >deps/changed; printf 3 >~/tools/edited; printf 4 >deps/new`))
	l.requireSuccess()
	l.requireOutput("sea-1", deliverytest.Files{"versions": "1", "deps/changed": "2", "tools/edited": "3", "deps/new": "4"})
}

func TestSetup_FailureIsReportedAndStartsNoProgram(t *testing.T) {
	for setup, code := range map[string]int32{"(exit 7)\ntrue": 7, "kill -9 $$": 137} {
		t.Run(setup, func(t *testing.T) {
			l := newLab(t)
			const before = "printf 1 | tee installed >$GANGD_OUTPUT_DIR/log; echo no such package\n"
			l.startWithSetup(shellWithSetup(before+setup, "touch $GANGD_OUTPUT_DIR/ran"))
			l.awaitReport("the Ended report", isEnded)
			failure := l.findReport(func(r *linkpb.KeeperReport) bool { return r.GetError() != nil }).GetError()
			message := failure.GetMessage()
			if failure.GetExitCode() != code || !strings.HasPrefix(message, "setup ") || !strings.Contains(message, "no such package") {
				t.Errorf("unexpected report: %v", failure)
			}
			l.requireOutput("sea-1", deliverytest.Files{"log": "1"})
		})
	}
}

func TestSetup_EndsWithItsRun(t *testing.T) {
	yield := &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Yield{Yield: &linkpb.Yield{Gang: "sea-1", Attempt: 1, Reason: "preempted"}}}
	for name, stop := range map[string]func(*lab){"cancel": (*lab).cancel, "yield": func(l *lab) { l.order(yield) }} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t)
			// The setup answers the stop with a success, which must not start the program.
			const setup = `trap 'exit 0' TERM; touch installed; echo installing; while :; do sleep 0.05 || :; done`
			c := l.startWithSetup(shellWithSetup(setup, "touch $GANGD_OUTPUT_DIR/ran"))
			l.awaitSetupOutput(c.ID, "installing")
			stop(l)
			ended := l.awaitReport("the Ended report", isEnded).GetEnded()
			failure := l.findReport(func(r *linkpb.KeeperReport) bool { return r.GetError() != nil })
			if ended.GetOutcome() == linkpb.Outcome_OUTCOME_SUCCEEDED || ended.GetUploading() || failure != nil {
				t.Errorf("unexpected reports: %v, %v", ended, failure)
			}
		})
	}
}

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// shellCases are the cases of testTraining that need neither PyTorch nor a preemption.
var shellCases = map[string]func(trainingCase){
	"default checkpoints do not disturb": trainingCase.testRunsToItsEnd,
	"handler saves and exits 0":          trainingCase.testResumesAfterExit,
	"program saves on its own":           trainingCase.testSavesWithoutSignal,
	"SIGTERM on cancel":                  trainingCase.testTerminatesOnCancel,
	"max_run retains a checkpoint":       trainingCase.testResumesAfterMaxRun,
	"environment and output directory":   trainingCase.testEnvironment,
	"bad input fails once":               trainingCase.testBadInputFailsOnce,
	"explain names the missing handler":  trainingCase.testExplainsMissingHandler,
}

// registerShellTemplate registers a template that runs a script unprivileged. It returns the directory $SHARED,
// through which the test and the script communicate.
func (c *testCluster) registerShellTemplate(name, script, config string, args ...string) string {
	shared, err := os.MkdirTemp("", "gangd-training")
	must(c.t, err)
	c.t.Cleanup(func() { os.RemoveAll(shared) })
	must(c.t, os.Chmod(shared, 0o777))
	must(c.t, os.WriteFile(filepath.Join(shared, "script"), []byte(script), 0o644))
	driver := `driver = "gang"`
	if os.Getuid() == 0 {
		must(c.t, os.Chmod(filepath.Dir(c.dir), 0o711))
		driver += "\nuser = \"nobody\""
	}
	c.registerVariant(name, []string{}, `driver = "gang"`, driver, "= var.command", `= "/bin/sh"`, "memory = 2048", "memory = 128",
		"= var.args", fmt.Sprintf("= [\"%s\"]\nprotocol = \"none\"\nenv {\nSHARED = %q\n}\n%s",
			strings.Join(append([]string{shared + "/script"}, args...), `", "`), shared, config))
	return shared
}

// countingScript returns a script that counts until the condition holds, and outputs the count at which its last
// attempt started.
func countingScript(traps, condition string) string {
	return `
		cd "$GANGD_CHECKPOINT_DIR" && n=$(cat state 2>/dev/null || echo 0) && from=$n
		save() { echo $n > .state && mv .state state && echo $n > $SHARED/saved-$RANK; }
		` + traps + `
		touch $SHARED/up-$RANK
		until ` + condition + `; do n=$((n + 1)); sleep 0.5; done
		echo $from > $GANGD_OUTPUT_DIR/from-$RANK`
}

const (
	// survivesSIGTERM is a trap that needs one second of the grace period, after which the script keeps running.
	survivesSIGTERM = `trap 'sleep 1; touch $SHARED/term-$RANK' TERM`
	secondAttempt   = `[ $GANGD_ATTEMPT -gt 1 ]`
)

// awaitMarks waits until ranks 0 and 1 have each created the file MARK-RANK in the shared directory.
func (c trainingCase) awaitMarks(id gang.ID, shared, mark string) {
	c.t.Helper()
	c.await(id, "the files "+mark, func(ganginfo.Status) bool {
		found, _ := filepath.Glob(filepath.Join(shared, mark+"-[01]"))
		return len(found) == 2
	})
}

// requireResumedFromLastSave checks that the gang succeeds, with each rank starting from what it saved last.
func (c trainingCase) requireResumedFromLastSave(id gang.ID, shared string) {
	c.t.Helper()
	output := c.awaitOutput(id)
	for _, rank := range []string{"0", "1"} {
		saved, err := os.ReadFile(filepath.Join(shared, "saved-"+rank))
		must(c.t, err)
		if from := output("from-" + rank); from == "0" || from != strings.TrimSpace(string(saved)) {
			c.t.Errorf("rank %s resumed from %s after saving %s", rank, from, saved)
		}
	}
}

func (c trainingCase) testSavesOnSIGTERM() {
	shared := c.registerShellTemplate("train-term", countingScript(`trap 'save; exit 143' TERM`, secondAttempt), "")
	id := c.submitTraining("train-term", 2, "background", "checkpoint {}")
	c.awaitMarks(id, shared, "up")
	c.preempt()
	c.requireResumedFromLastSave(id, shared)
}

func (c trainingCase) testTerminatesOnPreemption() {
	shared := c.registerShellTemplate("train-preempt", countingScript(survivesSIGTERM, secondAttempt), "")
	id := c.submitTraining("train-preempt", 2, "background", "")
	c.awaitMarks(id, shared, "up")
	c.preempt()
	c.awaitOutcome(id, gang.Succeeded)
	c.awaitMarks(id, shared, "term")
}

func (c trainingCase) testTerminatesOnCancel() {
	shared := c.registerShellTemplate("train-cancel", countingScript(survivesSIGTERM, "false"), "")
	id := c.submitTraining("train-cancel", 2, "background", "")
	c.awaitMarks(id, shared, "up")
	c.run("gangd", "cancel", string(id))
	c.awaitOutcome(id, gang.Cancelled)
	c.awaitMarks(id, shared, "term")
}

func (c trainingCase) testRunsToItsEnd() {
	// The program keeps working long enough that its exit cannot be mistaken for a response to the signal.
	shared := c.registerShellTemplate("train-default", countingScript("trap save USR1", "[ -e $SHARED/finish ] && sleep 11"), "")
	id := c.submitTraining("train-default", 2, "background", "checkpoint {}")
	c.await(id, "a checkpoint", hasCheckpoint)
	must(c.t, os.WriteFile(filepath.Join(shared, "finish"), nil, 0o644))
	if s := c.awaitOutcome(id, gang.Succeeded); s.Attempt != 1 {
		c.t.Errorf("got attempts %+v, want one", s.Attempts)
	}
}

func (c trainingCase) testResumesAfterExit() {
	// Rank 1 has no handler yet when the first signal is due.
	const traps = `until [ $RANK = 0 ] || [ -e $SHARED/loaded ]; do sleep 0.5; done; trap 'save; exit 0' USR2`
	shared := c.registerShellTemplate("train-exit", countingScript(traps, "[ $GANGD_ATTEMPT -ge 3 ]"), `checkpoint_signal = "SIGUSR2"`)
	id := c.submitTraining("train-exit", 2, "background", "infra_retries = 0\ncheckpoint { every = \"2s\" }")
	c.await(id, "a report of the missing handler", func(s ganginfo.Status) bool { return s.CheckpointError != "" })
	must(c.t, os.WriteFile(filepath.Join(shared, "loaded"), nil, 0o644))
	c.requireResumedFromLastSave(id, shared)
	for _, attempt := range c.status(id).Attempts[:2] {
		if attempt.Cause != "checkpoint_exit" || attempt.Mode != "graceful" {
			c.t.Errorf("want an exit with a checkpoint: %+v", attempt)
		}
	}
}

func (c trainingCase) testSavesWithoutSignal() {
	shared := c.registerShellTemplate("train-unasked", `
		cd $GANGD_CHECKPOINT_DIR
		[ $GANGD_ATTEMPT = 1 ] || exec cp latest/model $GANGD_OUTPUT_DIR/model-$RANK
		[ $RANK = 0 ] && mkdir step-7 && echo weights > step-7/model && ln -s $PWD/step-7 latest
		until [ -e $SHARED/crash ]; do sleep 0.5; done
		exit 1`, `checkpoint_signal = "none"`)
	id := c.submitTraining("train-unasked", 4, "background", `checkpoint { every = "1s" }`)
	c.await(id, "a checkpoint", hasCheckpoint)
	must(c.t, os.WriteFile(filepath.Join(shared, "crash"), nil, 0o644))
	output := c.awaitOutput(id)
	for rank := range 4 {
		if got := output("model-" + strconv.Itoa(rank)); got != "weights" {
			c.t.Errorf("rank %d restored %q, want \"weights\"", rank, got)
		}
	}
}

func (c trainingCase) testResumesAfterMaxRun() {
	shared := c.registerShellTemplate("train-limit", countingScript("trap save USR1\n"+survivesSIGTERM, `[ "$GANGD_PARAM_finish" ]`), "")
	id := c.submitTraining("train-limit", 2, "background", "max_run = \"5s\"\ncheckpoint {}")
	c.awaitOutcome(id, gang.Failed)
	c.awaitMarks(id, shared, "term")
	downloaded := c.t.TempDir()
	c.run("gangd", "download", "-checkpoint", string(id), downloaded)
	for _, rank := range []string{"0", "1"} {
		if got, want := c.readFile(downloaded, "rank-"+rank, "state"), c.readFile(shared, "saved-"+rank); got != want {
			c.t.Errorf("rank %s saved %s, and the download has %s", rank, want, got)
		}
	}
	c.requireResumedFromLastSave(c.submitTraining("train-limit", 2, "background", fmt.Sprintf("params = { finish = true }\ncheckpoint { resume_from = %q }", id)), shared)
}

func (c trainingCase) testEnvironment() {
	c.registerShellTemplate("train-env", `set -e
		[ -w "$HOME" ]; [ "$USER" = "$(id -un)" ]; [ "$1" = "$MASTER_PORT" ]
		mkdir -p $GANGD_OUTPUT_DIR/env
		ARGUMENT=$2 env > $GANGD_OUTPUT_DIR/env/$RANK`, "", "${MASTER_PORT}", "--note=${GANGD_PARAM_note}")
	id := c.submitTraining("train-env", 4, "background", `params = { lr = 0.5, note = "two words" }`)
	variables := strings.Split(c.awaitOutput(id)("env/3"), "\n")
	for _, want := range []string{
		"RANK=3", "WORLD_SIZE=4", "LOCAL_RANK=1", "LOCAL_WORLD_SIZE=2", "GROUP_RANK=1", "GROUP_WORLD_SIZE=2",
		"ROLE_NAME=default", "ROLE_RANK=3", "ROLE_WORLD_SIZE=4", "TORCHELASTIC_RUN_ID=" + string(id), "TORCHELASTIC_RESTART_COUNT=0",
		"OMP_NUM_THREADS=1", "GANGD_GANG_ID=" + string(id), "GANGD_ATTEMPT=1",
		`GANGD_PARAMS={"lr":0.5,"note":"two words"}`, "GANGD_PARAM_lr=0.5", "ARGUMENT=--note=two words",
	} {
		if !slices.Contains(variables, want) {
			c.t.Errorf("rank 3 lacks %s", want)
		}
	}
}

func (c trainingCase) testBadInputFailsOnce() {
	c.registerShellTemplate("train-param", `echo $1`, "", "${GANGD_PARAM_name}")
	s := c.awaitOutcome(c.submitTraining("train-param", 2, "background", ""), gang.Failed)
	c.t.Log(s.Why)
	if s.Attempt != 1 || !strings.Contains(s.Why, "bad_input") {
		c.t.Errorf("failed in attempt %d, want bad_input in the first", s.Attempt)
	}
}

func (c trainingCase) testExplainsMissingHandler() {
	shared := c.registerShellTemplate("train-unhandled", countingScript("", "[ -e $SHARED/finish ]"), "")
	id := c.submitTraining("train-unhandled", 2, "background", `checkpoint { every = "2s" }`)
	c.awaitState(id, trainingTimeout, gang.Running)
	c.run("gangd", "pause", "-detach", string(id))
	c.await(id, "a checkpoint error", func(s ganginfo.Status) bool { return s.CheckpointError != "" })
	if out := c.run("gangd", "explain", string(id)); !strings.Contains(out, "checkpoint_signal") {
		c.t.Errorf("explain does not name the setting:\n%s", out)
	}
	must(c.t, os.WriteFile(filepath.Join(shared, "finish"), nil, 0o644))
	c.awaitOutcome(id, gang.Succeeded)
}

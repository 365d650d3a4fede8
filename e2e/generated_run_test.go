package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// generatedTimeout limits each wait. It is long because the cases of a batch share the CPUs.
const generatedTimeout = 2 * waitTimeout

// generatedRun drives one case through the steps of its batch.
type generatedRun struct {
	*testCluster
	batch *generatedBatch
	plan  runPlan
	// dir holds the plan, the journal and the gates.
	dir string
	id  string
	// attempt is the number of the attempt that the stop and the fault hit.
	attempt int
	// atGate is when all members of that attempt had reached the gate.
	atGate time.Time
}

// execute runs the case. Before each step it calls await, which returns once the batch has reached that step.
func (r *generatedRun) execute(await func(batchStep)) {
	defer r.explainFailure()
	r.submitPlan()
	r.awaitGate()

	await(stepExit)
	if r.plan.stop == noStop || r.plan.timing == afterExit {
		r.openGate(fmt.Sprint("gate-", r.attempt))
		r.awaitOwnExit()
	}

	await(stepStop)
	if r.plan.timing == aroundExit {
		r.openGate(fmt.Sprint("gate-", r.attempt))
	}
	r.requestStop()

	await(stepEnd)
	r.awaitProcesses()

	await(stepVerify)
	if r.plan.stop == stopPause {
		r.releaseAfterPause()
	}
	if r.plan.stop != stopCancel && r.plan.stop != stopMaxRun {
		r.openGate("gate")
	}
	_, _ = r.tryRun("gangd", "wait", "-timeout", waitTimeout.String(), r.id) // cheaper than polling; the status is checked below
	g := r.awaitStatus("the gang ends", hasEnded)

	j := r.journal()
	r.checkRunsOnce(j)
	r.checkEnding(j, g)
	r.checkFiles(j, g)
}

func (r *generatedRun) submitPlan() {
	plan, err := json.Marshal(r.plan)
	must(r.t, err)
	name, job := r.plan.jobFile(r.batch.program, r.dir)
	files := map[string]string{
		name:        job,
		"plan.json": string(plan),
		"journal":   "",
		// The program may overwrite this file, and write into this directory.
		"project/metrics.csv": "from the project\n",
		"project/runs/README": "from the project\n",
	}
	must(r.t, os.MkdirAll(filepath.Join(r.dir, "project/runs"), 0o755))
	for name, text := range files {
		must(r.t, os.WriteFile(filepath.Join(r.dir, name), []byte(text), 0o644))
	}
	// The program runs as its tenant's user.
	must(r.t, os.Chmod(filepath.Join(r.dir, "journal"), 0o666))

	for line := range strings.SplitSeq(r.run("gangd", "submit", "-detach", filepath.Join(r.dir, name)), "\n") {
		if _, err := gang.ParseID(line); err == nil { // other lines are notes
			r.id = line
		}
	}
}

func (r *generatedRun) journal() runJournal { return readJournal(r.t, filepath.Join(r.dir, "journal")) }

func (r *generatedRun) openGate(name string) {
	must(r.t, os.WriteFile(filepath.Join(r.dir, name), nil, 0o644))
}

// awaitGate waits until each member has written its first files, and is at the gate or has exited.
func (r *generatedRun) awaitGate() {
	r.eventually(generatedTimeout, "all members reach the gate", func() string {
		j := r.journal()
		r.attempt = j.lastAttempt()
		arrived := j.ofAttempt(r.attempt).ofKind("waiting", "exit")
		return missingUnless(len(arrived) == len(r.plan.Members), "the journal has %v", arrived)
	})
	r.atGate = time.Now()
}

// awaitOwnExit waits until the attempt has ended by itself, and the processes that reported an exit are gone.
func (r *generatedRun) awaitOwnExit() {
	r.eventually(generatedTimeout, "the program exits", func() string {
		j := r.journal().ofAttempt(r.attempt)
		_, exited := j.ownExit(r.attempt, len(r.plan.Members))
		return missingUnless(exited && !j.ofKind("exit").anyAlive(), "the journal has %v", j.ofKind("exit"))
	})
}

// requestStop stops the gang as its owner would. Preemption is left to the batch.
func (r *generatedRun) requestStop() {
	switch r.plan.stop {
	case stopCancel:
		r.retryCommand("cancel")
	case stopPause:
		r.retryCommand("pause", "-detach", "-force", "-timeout", "3s")
	case stopMaxRun:
		r.lowerMaxRun()
	}
}

// lowerMaxRun sets a max_run that is about to expire. A limit set at submission could expire before a slow batch has
// reached its fault. gangd refuses a limit that has already expired, so the margin grows with each try.
func (r *generatedRun) lowerMaxRun() {
	var margin time.Duration
	r.eventually(waitTimeout, "gangd update", func() string {
		margin += time.Second
		limit := time.Since(r.atGate) + margin
		_, err := r.tryRun("gangd", "update", "-max-run", limit.Round(time.Second).String(), r.id)
		return missingUnless(err == nil, "%v", err)
	})
}

// retryCommand repeats a gangd command until a leader has accepted it, or the gang is finishing or has ended.
func (r *generatedRun) retryCommand(args ...string) {
	r.eventually(waitTimeout, "gangd "+args[0], func() string {
		_, err := r.tryRun("gangd", append(args, r.id)...)
		if err == nil {
			return ""
		}
		g, statusErr := r.tryStatus()
		return missingUnless(statusErr == nil && (hasEnded(g) || g.State == client.Finishing), "%v", err)
	})
}

// awaitProcesses keeps the batch's fault in place until the attempt's processes are gone. The fault itself may keep
// them alive, so the wait is limited to faultHold.
func (r *generatedRun) awaitProcesses() {
	starts := r.journal().ofAttempt(r.attempt).ofKind("start")
	began := time.Now()
	r.eventually(generatedTimeout, "the processes end", func() string {
		return missingUnless(!starts.anyAlive() || time.Since(began) > faultHold, "some processes are still running")
	})
}

func (r *generatedRun) releaseAfterPause() {
	g := r.awaitStatus("the gang is paused", func(g client.Gang) bool { return hasEnded(g) || g.Held && g.State == client.Queued })
	if !hasEnded(g) {
		r.retryCommand("release")
	}
}

func hasEnded(g client.Gang) bool { return gang.State(g.State).Terminal() }

func (r *generatedRun) tryStatus() (g client.Gang, err error) {
	out, err := r.tryRun("gangd", "status", "-json", r.id)
	if err != nil {
		return g, err
	}
	err = json.Unmarshal([]byte(out), &g)
	return g, err
}

func (r *generatedRun) awaitStatus(what string, done func(client.Gang) bool) (g client.Gang) {
	r.eventually(waitTimeout, what, func() string {
		var err error
		g, err = r.tryStatus()
		return missingUnless(err == nil && done(g), "the gang is %s, error %v", g.State, err)
	})
	return g
}

// explainFailure describes a case that has failed, and frees its GPUs for the next batch.
func (r *generatedRun) explainFailure() {
	if !r.t.Failed() {
		return
	}
	r.t.Logf("case: %s; %s", r.plan, r.batch.fault)
	r.t.Logf("repeat it: %s", r.batch.repeatCommand(r.t.Name()))
	if r.id == "" {
		return
	}
	r.t.Logf("journal: %q", r.journal().ofKind("start", "exit"))
	for _, command := range []string{"status", "logs", "cancel"} {
		out, _ := r.tryRun("gangd", command, r.id) // an error is part of the output
		r.t.Logf("gangd %s:\n%s", command, out)
	}
}

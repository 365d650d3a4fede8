package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// faultHold is how long a batch keeps its fault in place while it waits for stopped programs to end.
const faultHold = 2 * time.Second

// batchFault is what happens to the cluster while the programs of a batch end.
type batchFault struct{ failover, outage bool }

func (f batchFault) String() string {
	return fmt.Sprintf("failover %t, store outage %t", f.failover, f.outage)
}

// batchStep is a step that all cases of a batch take together.
type batchStep int

const (
	stepExit   batchStep = iota // programs exit by themselves
	stepStop                    // stops are requested
	stepEnd                     // stopped programs end
	stepVerify                  // the fault is over, and each case continues alone
	batchSteps
)

// generatedBatch runs cases concurrently, so that they share one fault.
type generatedBatch struct {
	*generatedSuite
	fault batchFault
	// arrived counts the cases that have yet to reach each step, and begun is closed when that step begins.
	arrived [batchSteps]sync.WaitGroup
	begun   [batchSteps]chan struct{}
	// storeReturned is when the store's outage ended, if there was one.
	storeReturned time.Time
}

// run executes the cases, and numbers them starting at first.
func (b *generatedBatch) run(c *testCluster, t *testing.T, first int, plans []runPlan) {
	for step := range batchSteps {
		b.arrived[step].Add(len(plans))
		b.begun[step] = make(chan struct{})
	}
	var cases sync.WaitGroup
	defer cases.Wait()
	for i, plan := range plans {
		cases.Go(func() { b.runCase(c, t, fmt.Sprint("case-", first+i), plan) })
	}

	next := stepExit
	begin := func() {
		close(b.begun[next])
		next++
	}
	defer func() { // releases the waiting cases after a fatal error
		for next < batchSteps {
			begin()
		}
	}()
	awaitCases := func() { b.arrived[next].Wait() }

	awaitCases()
	if b.fault.outage {
		swapStore(c)
	}
	b.withoutLeader(c, func() {
		begin()
		awaitCases()
	})

	// Requesting a stop needs a leader, so a second failover covers the time in which the stops take effect.
	begin()
	var preemptor string
	if slices.ContainsFunc(plans, func(p runPlan) bool { return p.stop == stopPreempt }) {
		preemptor = string(c.submit(preemptorFile()))
	}
	awaitCases()
	b.withoutLeader(c, func() {
		begin()
		awaitCases()
	})
	if b.fault.outage {
		swapStore(c)
		b.storeReturned = time.Now()
	}

	// Wait for the preemptor, so that no later attempt exits while it can still be preempted.
	if preemptor != "" {
		awaitPreemptor(c, preemptor)
	}
	begin()
}

func awaitPreemptor(c *testCluster, id string) {
	if _, err := c.tryRun("gangd", "wait", "-timeout", waitTimeout.String(), id); err != nil {
		c.t.Errorf("%v\n%s\n%s", err, c.run("gangd", "explain", id), c.run("gangd", "status"))
		c.run("gangd", "cancel", id) // the preemptor would disturb later batches
	}
}

// runCase runs one case. It reports its arrival at every step, even if the case has failed or -run has excluded it.
func (b *generatedBatch) runCase(c *testCluster, t *testing.T, name string, plan runPlan) {
	next := stepExit
	arrive := func(step batchStep) {
		for ; next <= step; next++ {
			b.arrived[next].Done()
		}
	}
	defer arrive(stepVerify)
	t.Run(name, func(t *testing.T) {
		r := generatedRun{testCluster: c.with(t), batch: b, plan: plan, dir: filepath.Join(b.dir, name)}
		r.execute(func(step batchStep) {
			arrive(step)
			<-b.begun[step]
		})
	})
}

// withoutLeader kills the leader for the duration of do, if the batch has a failover. The cluster has no standby
// agent, because a standby could take over before the programs have ended.
func (b *generatedBatch) withoutLeader(c *testCluster, do func()) {
	if b.fault.failover {
		c.controlAgent("kill", "gangd-0")
		defer c.controlAgent("start", "gangd-0")
	}
	do()
}

// swapStore exchanges the blob store with an empty directory, as an unmount does. A second call undoes that.
func swapStore(c *testCluster) {
	store := strings.TrimPrefix(c.blobURL, "file://")
	other := store + ".other"
	must(c.t, os.MkdirAll(other, 0o755))
	must(c.t, unix.Renameat2(unix.AT_FDCWD, store, unix.AT_FDCWD, other, unix.RENAME_EXCHANGE))
}

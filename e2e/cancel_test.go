package e2e

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/sim/soak"
)

var raceCount = flag.Int("races", 16, "how many gangs TestLanes submits and cancels at random moments")

const (
	// concurrentRaces is the number of concurrent cancel races. raceTimeout is how long each waits for its gang to
	// reach the chosen moment.
	concurrentRaces = 8
	raceTimeout     = 20 * time.Second
	// cancelTimeout is how long the ranks of a cancelled gang may take to stop on a busy machine. On an idle one,
	// they take a second.
	cancelTimeout = 5 * time.Second
)

// testCancellations cancels gangs on two nodes with warm lanes, in each phase of a run and at random moments. The
// gangs must leave nothing behind.
func testCancellations(t *testing.T, c *testCluster) {
	c.registerVariant("slow", []string{"-load", "30s"})
	seen := new(lanesSeen)
	before := c.countLeftovers(seen)
	for _, s := range []struct {
		part string
		gang string
		is   func(*testCluster, ganginfo.Status) bool
		// killed is true if the ranks cannot acknowledge a cancel, and must be killed.
		killed bool
	}{
		{"load", withTemplate("slow", gangFile("load", shape(8, 8), briefParams)), (*testCluster).allRanksStarted, true},
		{"step", gangFile("step", shape(8, 8), longParams), hasStepped, false},
		{"a hang", gangFile("hang", shape(8, 8), longParams+"hang = { all = true, step = 1 }\n"), hasStepped, true},
		{"checkpoint", gangFile("save", shape(8, 8, "checkpoint {}"), smallParams+"steps = 1000\nstep_ms = 20\n"), (*testCluster).writesCheckpoint, false},
		{"decode", gangFile("decode", shape(8, 8), "width = 1920\nheight = 1080\nframes = 64\nsteps = 1\n"), inStage(runner.StageDecode, runner.StageWrite), false},
	} {
		t.Run("in "+s.part, func(t *testing.T) { c.with(t).cancelInPhase(s.gang, s.is, s.killed) })
	}
	t.Run("at random moments", func(t *testing.T) {
		c.with(t).requireNoRepairsDuring(func() { c.with(t).cancelRaces(seen) })
	})
	c.awaitNoLeftovers(before, seen, laneIdle+waitTimeout)
	t.Run("doctor repairs a stray job", func(t *testing.T) { c.with(t).checkDoctorRepairs() })
}

func (c *testCluster) allRanksStarted(s ganginfo.Status) bool { return len(c.ranks(s)) == s.GPUs }

func hasStepped(_ *testCluster, s ganginfo.Status) bool {
	return s.Progress != nil && s.Progress.Step > 0
}

// writesCheckpoint reports whether the blob store has any checkpoint file of the gang.
func (c *testCluster) writesCheckpoint(g ganginfo.Status) bool {
	return c.countBlobs("checkpoints/"+string(g.ID)) > 0
}

func inStage(stages ...string) func(*testCluster, ganginfo.Status) bool {
	return func(_ *testCluster, s ganginfo.Status) bool {
		return s.Progress != nil && slices.Contains(stages, s.Progress.Stage)
	}
}

// cancelInPhase cancels a gang once it is in the given phase, and measures the time from the response until the gang
// has ended. By then, its lane must be idle or its last process reaped.
func (c *testCluster) cancelInPhase(file string, inPhase func(*testCluster, ganginfo.Status) bool, killed bool) {
	id := c.submit(file)
	var s ganginfo.Status
	c.eventually(waitTimeout, "the gang reaches the phase", func() string {
		s = c.status(id)
		if inPhase(c, s) {
			return ""
		}
		if s.State.Terminal() {
			c.t.Fatalf("the gang is %s: %s", s.State, s.Why)
		}
		return fmt.Sprintf("the gang is %s, at %+v: %s", s.State, s.Progress, s.Reason)
	})
	ranks := c.ranks(s)
	response := c.post("/v1/gangs/"+string(id)+"/cancel", "")
	cancelledAt := time.Now()
	must(c.t, response.err)
	if response.status != http.StatusAccepted || len(ranks) != s.GPUs {
		c.t.Fatalf("got %d ranks and cancel status %d, want all ranks and 202: %s", len(ranks), response.status, response.body)
	}
	s = c.awaitState(id, cancelTimeout, gang.Cancelled)
	left := livingProcesses(ranks)
	state := s.Lanes[0].LaneState
	c.t.Logf("the gang was cancelled %s after the response; its lane is %s", time.Since(cancelledAt).Round(time.Millisecond), state)
	if warm := !killed && state == string(gang.LaneIdle); warm && len(left) != len(ranks) || !warm && len(left) > 0 {
		c.t.Errorf("the lane is %s, and %v of its %d ranks are running; want all in a warm lane, and none otherwise", state, pidsOf(left), len(ranks))
	}
}

// livingProcesses returns the processes that are still running or not yet reaped.
func livingProcesses(ps []process) []process {
	return slices.DeleteFunc(slices.Clone(ps), func(p process) bool { return errors.Is(syscall.Kill(p.pid, 0), syscall.ESRCH) })
}

// cancelAndVerify cancels a gang, and returns its final state. It checks that the response, the state and the
// published result agree.
func (c *testCluster) cancelAndVerify(id gang.ID) gang.State {
	response := c.post("/v1/gangs/"+string(id)+"/cancel", "")
	if response.err != nil {
		c.t.Errorf("cancel %s: %v", id, response.err)
		return ""
	}
	var s ganginfo.Status
	deadline := time.Now().Add(waitTimeout)
	for s = c.status(id); !s.State.Terminal(); s = c.status(id) {
		if time.Now().After(deadline) {
			c.t.Errorf("%s is %s %s after it was cancelled (HTTP status %d): %s%s", id, s.State, waitTimeout, response.status, s.Why, s.Reason)
			return s.State
		}
		time.Sleep(20 * time.Millisecond)
	}
	published := c.countBlobs("gangs/"+string(id)+".json") > 0
	wanted := gang.Cancelled
	if response.status == http.StatusConflict {
		wanted = gang.Succeeded
	}
	if s.State != wanted || published != (wanted == gang.Succeeded) {
		c.t.Errorf("the cancel of %s returned %d, which disagrees with the state %s or with published = %t: %s", id, response.status, s.State, published, s.Why)
	}
	if s.State == gang.Cancelled && len(s.Members) > 0 {
		// Ignore lanes that outlived the gang. Other gangs may be using or closing them by now.
		s.Members = slices.DeleteFunc(s.Members, func(m gang.Member) bool {
			return slices.ContainsFunc(s.Lanes, func(l client.MemberStatus) bool {
				return l.Lane == string(m.Lane) && l.LaneState != string(gang.LaneClosed)
			})
		})
		if left := c.ranks(s); len(left) > 0 {
			c.t.Errorf("%s is cancelled, but its ranks %v are still running", id, pidsOf(left))
		}
	}
	return s.State
}

// cancelRaces submits gangs of all kinds, and cancels each at a random moment.
func (c *testCluster) cancelRaces(seen *lanesSeen) {
	seed := soak.Seed(c.t)
	var next atomic.Int64
	var mu sync.Mutex
	outcomes := make(map[string]int)
	var all sync.WaitGroup
	for range min(concurrentRaces, *raceCount) {
		all.Go(func() {
			for n := next.Add(1); n <= int64(*raceCount) && !c.t.Failed(); n = next.Add(1) {
				outcome := c.cancelRace(rand.New(rand.NewPCG(seed, uint64(n))))
				seen.scan(c)
				mu.Lock()
				outcomes[outcome]++
				mu.Unlock()
			}
		})
	}
	all.Wait()
	for _, outcome := range slices.Sorted(maps.Keys(outcomes)) {
		c.t.Logf("%5d %s", outcomes[outcome], outcome)
	}
}

// cancelMoments lists the points in a gang's life after which a race cancels it.
var cancelMoments = []struct {
	name    string
	reached func(ganginfo.Status) bool
}{
	{"submitted", func(ganginfo.Status) bool { return true }},
	{"launched", func(s ganginfo.Status) bool { return s.State == gang.Launching }},
	{"running", func(s ganginfo.Status) bool { return s.State == gang.Running }},
	{"written", func(s ganginfo.Status) bool { return inStage(runner.StageWrite)(nil, s) }},
	{"finishing", func(s ganginfo.Status) bool { return s.State == gang.Finishing }},
	{"ended", func(ganginfo.Status) bool { return false }},
}

// cancelRace cancels one random gang. It returns the chosen moment, the state at the cancel and the final state.
func (c *testCluster) cancelRace(random *rand.Rand) string {
	size := [][2]int{{1, 1}, {1, 1}, {2, 2}, {4, 4}, {8, 4}}[random.IntN(5)]
	attributes := []string{`estimate = "5s"`, fmt.Sprintf("tier = %q", []string{"interactive", "production", "background"}[random.IntN(3)])}
	if random.IntN(2) == 0 {
		attributes = append(attributes, "checkpoint {}")
	}
	file := gangFile("race", shape(size[0], size[1], attributes...), fmt.Sprintf("width = 64\nheight = 64\nframes = 8\nclips = 2\nsteps = %d\nstep_ms = %d\n", 1+random.IntN(10), random.IntN(50)))
	moment := cancelMoments[random.IntN(len(cancelMoments))]
	pause := time.Duration(random.Float64() * random.Float64() * float64(time.Second))
	response := c.post("/v1/gangs", file)
	if response.err != nil || response.status != http.StatusCreated {
		c.t.Errorf("submit returned %d, %s, %v; want 201", response.status, response.body, response.err)
		return ""
	}
	id := c.acceptedID(response)
	status := c.status(id)
	// Gangs of a higher tier may keep this one queued indefinitely.
	for deadline := time.Now().Add(raceTimeout); !moment.reached(status) && !status.State.Terminal() && time.Now().Before(deadline); status = c.status(id) {
		time.Sleep(5 * time.Millisecond)
	}
	time.Sleep(pause) // a random delay, not a wait for a condition
	status = c.status(id)
	return fmt.Sprintf("%s/%s>%s", moment.name, status.State, c.cancelAndVerify(id))
}

package coordinator

import (
	"errors"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// warmWorld returns a world that keeps idle lanes for ten seconds.
func warmWorld(t testing.TB, seed uint64, nodes, nodesPerLeaf int) *world {
	w := newWorld(t, seed, nodes, nodesPerLeaf)
	w.laneIdle = 10 * time.Second
	w.startTerm(nodesPerLeaf)
	w.until(nodesPerLeaf, "the leader schedules", func() bool { return w.core.step.Deciding() })
	return w
}

// Each case runs two gangs in turn, and checks whether the second reuses the first one's lane.
func TestLaneReuse_Eligibility(t *testing.T) {
	spec := func(change func(*gang.Spec)) gang.Spec {
		s := simSpec(8, 8)
		s.Tenant = "a"
		if change != nil {
			change(&s)
		}
		return s
	}
	tenant := func(s *gang.Spec) { s.Reuse = gang.ReuseTenant }
	for name, c := range map[string]struct {
		first, next func(*gang.Spec)
		change      bool // the template changes between the two gangs
		same        bool
	}{
		"default reuse":                        {same: true},
		"another model":                        {next: func(s *gang.Spec) { s.Model = "wan" }},
		"the first gang forbids reuse":         {first: func(s *gang.Spec) { s.Reuse = gang.ReuseNever }},
		"the second gang forbids reuse":        {next: func(s *gang.Spec) { s.Reuse = gang.ReuseNever }},
		"the same tenant after a private lane": {first: tenant, same: true},
		"another tenant after a private lane":  {first: tenant, next: func(s *gang.Spec) { s.Tenant = "default" }},
		"a private gang after another tenant": {next: func(s *gang.Spec) {
			s.Tenant = "default"
			s.Reuse = gang.ReuseTenant
		}},
		"a smaller gang": {next: func(s *gang.Spec) {
			s.GPUs = 4
			s.GPUsPerNode = 4
		}},
		"the template has changed": {change: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := warmWorld(t, 80, 1, 1)
			first := w.submit(spec(c.first))
			w.until(1, "success", func() bool { return w.state(first) == gang.Succeeded })
			lane := w.core.gangs.Get(first).Members()[0].Lane
			if c.change {
				w.changeTemplate(w.version)
			}
			next := w.submit(spec(c.next))
			w.until(1, "the next gang's success", func() bool { return w.state(next) == gang.Succeeded })
			if r := w.core.gangs.Get(next).Record(); (r.Members[0].Lane == lane) != c.same || r.Attempt != 1 {
				t.Errorf("the lanes are %s and %s, attempt %d", lane, r.Members[0].Lane, r.Attempt)
			}
			w.until(1, "no lane is left", func() bool { return w.core.lanes.Count() == 0 && len(w.jobs) == 0 })
		})
	}
}

// A member that has finished releases its lane to other gangs, while member 0 is still decoding the video.
func TestFinishedMember_ReleasesItsLane(t *testing.T) {
	w := warmWorld(t, 81, 2, 2)
	id, keepers := w.startGang(2, simSpec(16, 8))
	last := keepers[1]
	w.send(msg.KeeperEnded{Keeper: last.id(), Run: last.run, Outcome: msg.OutcomeSucceeded})
	last.state = msg.KeeperIdle
	last.steps = w.runSteps + 1
	w.finished[last.run] += len(last.uuids)
	next := w.submit(simSpec(8, 8))
	if r := w.core.gangs.Get(next).Record(); w.state(id) != gang.Running || r.State != gang.Launching || r.Members[0].Lane != last.lane {
		t.Fatalf("the first gang is %s, and the next is %s on %+v; want it launching in the released lane", w.state(id), r.State, r.Members)
	}
	w.until(2, "both gangs succeed", func() bool { return w.state(id) == gang.Succeeded && w.state(next) == gang.Succeeded })
	for i, m := range w.core.gangs.Get(id).Attempts()[0].Members {
		if m.Member != i || m.Allocation != keepers[i].alloc {
			t.Errorf("member %d is recorded as %+v", i, m)
		}
	}
	w.until(2, "no lane is left", func() bool { return w.core.lanes.Count() == 0 })
	w.checkLedger()
}

// A lane that outlives its gang is shown neither as closed nor as busy with that gang.
func TestStatus_ShowsReleasedLane(t *testing.T) {
	w := warmWorld(t, 84, 1, 1)
	first := w.submit(simSpec(8, 8))
	shown := func() gang.LaneState {
		return gang.LaneState(w.statusOf(w.core.gangs.Get(first), true).Lanes[0].LaneState)
	}
	w.until(1, "success", func() bool { return w.state(first) == gang.Succeeded })
	if s := shown(); s != gang.LaneIdle {
		t.Errorf("the lane waits for another gang, and is shown as %q", s)
	}
	next := w.submit(simSpec(8, 8))
	w.until(1, "the next gang runs", func() bool { return w.state(next) == gang.Running })
	if s := shown(); s != "" {
		t.Errorf("another gang has the lane, and it is shown as %q", s)
	}
	w.until(1, "no lane is left", func() bool { return w.core.lanes.Count() == 0 })
	if s := shown(); s != gang.LaneClosed {
		t.Errorf("the lane is closed, and shown as %q", s)
	}
}

// A deposed leader's Nomad call can arrive late. A lane that is opened after its purge is purged again, although it
// no longer has a record.
func TestLateOpen_IsPurged(t *testing.T) {
	w := readyWorld(t, 34, 1, 1)
	id, keepers := w.startGang(1, simSpec(8, 8))
	order := w.jobs[keepers[0].job].order
	gone := func() bool { return len(w.jobs) == 0 && w.core.lanes.Count() == 0 && len(w.keepers) == 0 }
	w.until(1, "success, and nothing left", func() bool { return w.state(id) == gang.Succeeded && gone() })
	w.jobs[order.Job] = &simJob{order: order, alloc: "late"}
	w.until(1, "nothing left again", gone)
}

// A lost lane that is opened late is purged again too. It still holds its GPUs, because its keeper is unreachable.
func TestLateOpen_OfLostLaneIsPurged(t *testing.T) {
	for name, report := range map[string]func(msg.LaneJob) msg.Input{
		"a change": func(j msg.LaneJob) msg.Input { return msg.LaneJobChanged{Job: j} },
		"a list":   func(j msg.LaneJob) msg.Input { return msg.LaneJobsListed{Jobs: []msg.LaneJob{j}} },
	} {
		w := readyWorld(t, 34, 1, 1)
		_, keepers := w.startGang(1, simSpec(8, 8))
		l := w.core.lanes.Get(keepers[0].lane)
		w.core.stopper.loseLane(l, "its node is down")
		w.send(msg.LanePurged{Lane: l.ID()})
		if l.State() != gang.LaneLost || l.PurgeState() != lanes.PurgeDone {
			t.Fatalf("the lane is %s with purge state %d, want lost and purged", l.State(), l.PurgeState())
		}
		w.send(report(msg.LaneJob{Job: l.Job(), Lane: l.ID(), Allocation: "late"}))
		if l.PurgeState() != lanes.PurgeInFlight {
			t.Errorf("%s reports a job that was opened late, and it is not purged", name)
		}
	}
}

var strayLane = gang.SealKey("").Installation().LaneID("stray", gang.Fence{}, 1, 0)

// Nomad reports a purged job several times before it has ended.
func TestStrays_IgnoreStoppingJobs(t *testing.T) {
	for ending, want := range map[bool]int{true: 0, false: 1} {
		job := msg.LaneJob{Job: "gangd.ddim.n.past", Lane: strayLane, Ending: ending}
		if out := NewCore(Config{Rules: worldRules}).Step(time.Unix(1_800_000_000, 0), msg.LaneJobChanged{Job: job}); countOf[msg.PurgeLane](out.Actions) != want {
			t.Errorf("ending: %t, and the actions are %v", ending, out.Actions)
		}
	}
}

func countOf[A msg.Action](all []msg.Action) (n int) {
	for _, a := range all {
		if _, is := a.(A); is {
			n++
		}
	}
	return n
}

// If the purge of a stray job fails, it is retried once after a backoff.
func TestStrays_FailedPurgeIsRetried(t *testing.T) {
	c := NewCore(Config{Rules: worldRules})
	now := time.Unix(1_800_000_000, 0)
	purges := func(in msg.Input) (n int) {
		for _, a := range c.Step(now, in).Actions {
			if a == (msg.PurgeLane{Lane: strayLane, Job: "gangd.ddim.n.stray"}) {
				n++
			}
		}
		return n
	}
	if purges(msg.Restored{}) != 0 || purges(msg.LaneJobsListed{Jobs: []msg.LaneJob{{Job: "gangd.ddim.n.stray", Lane: strayLane}}}) != 1 {
		t.Fatal("the stray job was not purged exactly once")
	}
	for i, c := range []struct {
		in   msg.Input
		wait time.Duration
		want int
	}{{msg.Tick{}, lanes.PurgeBackoff, 0}, {msg.LanePurged{Lane: strayLane, Err: errors.New("no answer")}, 0, 0}, {msg.Tick{}, lanes.PurgeBackoff / 2, 0},
		{msg.Tick{}, lanes.PurgeBackoff / 2, 1}, {msg.LanePurged{Lane: strayLane}, 0, 0}, {msg.Tick{}, 2 * lanes.PurgeBackoff, 0}} {
		now = now.Add(c.wait)
		if n := purges(c.in); n != c.want {
			t.Errorf("input %d purges the job %d times, want %d", i, n, c.want)
		}
	}
}

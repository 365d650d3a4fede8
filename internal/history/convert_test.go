package history

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/nomad/feasibility"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// at converts the seconds of a test to Unix milliseconds. The period ends at 1000.
func at(seconds int64) int64 { return 1_800_000_000_000 + 1000*seconds }

func testConverter(from int64) *Converter {
	setup := &Setup{
		Now:       time.UnixMilli(at(1000)),
		Rules:     scheduler.Config{Models: []scheduler.Model{{Name: "wan", Speed: map[string]float64{"A100-80GB": 0.5}}}},
		Loads:     map[string]time.Duration{"wan": 9 * time.Second},
		Templates: map[string]feasibility.Requirements{"east": {Datacenters: []string{"east"}}},
	}
	for _, n := range [][3]string{{"fast", "H100-80GB", "east"}, {"slow", "A100-80GB", "west"}} {
		spec := cluster.Spec{ID: n[0], Name: n[0], GPUs: []cluster.GPU{{Model: n[1]}}}
		setup.Nodes = append(setup.Nodes, Node{Spec: spec, Properties: &feasibility.Node{Datacenter: n[2]}})
	}
	return NewConverter(setup, time.UnixMilli(at(from)))
}

// attempt returns an attempt on the fast node.
func attempt(decided, started, ended int64) gang.Attempt {
	return gang.Attempt{Decided: at(decided), Started: at(started), Ended: at(ended), Members: []gang.AttemptMember{{Node: "fast"}}}
}

func preempted(a gang.Attempt, lostSeconds int64) gang.Attempt {
	a.Cause = string(scheduler.Preempted)
	a.LostGPUMillis = 2 * 1000 * lostSeconds
	return a
}

// status returns a gang of two GPUs that was accepted at 0.
func status(state gang.State, attempts ...gang.Attempt) *ganginfo.Status {
	s := &ganginfo.Status{Spec: &gang.Spec{Template: "wan", Model: "wan", GPUs: 2, GPUsPerNode: 2}}
	s.Record = gang.Record{ID: "sea-00000001", State: state, Template: "wan", GPUs: 2, PerNode: 2, Accepted: at(0), Attempt: len(attempts), Attempts: attempts}
	for i, a := range attempts {
		attempts[i].N = i + 1
		s.RunMillis += a.Ended - a.Started
		s.GPUMillis += 2 * (a.Ended - a.Decided)
		if state.Terminal() {
			s.Times = gang.Times{Decided: a.Decided, Started: a.Started, Stepped: a.Started, Ended: a.Ended}
		}
	}
	return s
}

func with(s *ganginfo.Status, change func(*ganginfo.Status)) *ganginfo.Status {
	change(s)
	return s
}

func TestGang_SeparatesWorkFromWhatTheClusterAdded(t *testing.T) {
	const second = time.Second
	type outcome struct {
		work, done       time.Duration
		partial, running bool
		Measured
	}
	for _, c := range []struct {
		name string
		from int64
		gang *ganginfo.Status
		want outcome
	}{
		{"undisturbed", 0, status(gang.Succeeded, attempt(5, 15, 115)),
			outcome{work: 100 * second, Measured: Measured{Waited: 5 * second, Held: 220, Loading: 20}}},
		{"preempted without a checkpoint", 0, status(gang.Succeeded, preempted(attempt(0, 10, 50), 50), attempt(80, 90, 190)),
			outcome{work: 100 * second, Measured: Measured{Waited: 30 * second, Held: 320, Loading: 40, Lost: 80, Preemptions: 1}}},
		{"preempted after a save of 5s", 0,
			with(status(gang.Succeeded, preempted(attempt(0, 10, 50), 0), attempt(80, 90, 150)), func(s *ganginfo.Status) { s.GPUMillis += 10_000 }),
			outcome{work: 100 * second, Measured: Measured{Waited: 25 * second, Held: 250, Loading: 50, Preemptions: 1}}},
		{"failed twice", 0, status(gang.Failed, attempt(0, 10, 20), attempt(20, 30, 40)),
			outcome{work: 30 * second, Measured: Measured{Held: 80, Loading: 40}}},
		{"on GPUs of half the speed", 0,
			with(status(gang.Succeeded, attempt(0, 0, 100)), func(s *ganginfo.Status) { s.Attempts[0].Members[0].Node = "slow" }),
			outcome{work: 50 * second, Measured: Measured{Held: 200}}},
		{"shrunk to one GPU", 0,
			with(status(gang.Succeeded, attempt(0, 0, 100)), func(s *ganginfo.Status) {
				s.Spec.Elastic = []gang.Size{{GPUs: 1, Run: 100 * second}, {GPUs: 2, Run: 50 * second}}
				s.Members = gang.Placement{{Node: "fast", GPUs: []int{0}}}
				s.GPUMillis /= 2
			}),
			outcome{work: 50 * second, Measured: Measured{Held: 100}}},
		{"more attempts than a record keeps", 0,
			with(status(gang.Succeeded, preempted(attempt(0, 10, 50), 50), preempted(attempt(60, 70, 80), 20), attempt(80, 90, 190)),
				func(s *ganginfo.Status) { s.Attempts = s.Attempts[1:] }),
			outcome{work: 100 * second, Measured: Measured{Waited: 10 * second, Held: 360, Loading: 60, Lost: 100, Preemptions: 2}}},
		{"still running", 0,
			with(status(gang.Running), func(s *ganginfo.Status) {
				s.Attempt = 1
				s.Times = gang.Times{Decided: at(900), Started: at(910)}
			}),
			outcome{work: 90 * second, partial: true, Measured: Measured{Waited: 900 * second, Held: 200, Loading: 20}}},
		{"still pending", 400, status(gang.Queued),
			outcome{partial: true, Measured: Measured{Waited: 600 * second}}},
		{"cancelled in the queue", 0, with(status(gang.Cancelled), func(s *ganginfo.Status) { s.Times.Ended = at(70) }),
			outcome{partial: true, Measured: Measured{Waited: 70 * second}}},
		{"released from a hold", 0, with(status(gang.Succeeded, attempt(500, 500, 600)), func(s *ganginfo.Status) { s.Times.Queued = at(498) }),
			outcome{work: 100 * second, Measured: Measured{Waited: 2 * second, Held: 200}}},
		{"released from a hold, preempted, and paused", 0,
			with(status(gang.Succeeded, preempted(attempt(500, 500, 550), 0), preempted(attempt(800, 800, 820), 0), attempt(830, 830, 860)), func(s *ganginfo.Status) {
				s.Attempts[0].Queued = at(498)
				s.Attempts[1].Queued = at(797)
			}),
			outcome{work: 100 * second, Measured: Measured{Waited: (2 + 3 + 10) * second, Held: 200, Preemptions: 2}}},
		{"failed, and restored for 5s", 0,
			with(status(gang.Succeeded, attempt(0, 10, 50), attempt(50, 60, 100)), func(s *ganginfo.Status) {
				s.Attempts[0].LostGPUMillis = 2 * 15_000
				s.Attempts[1].Restored = at(65)
			}),
			outcome{work: 90 * second, Measured: Measured{Held: 200, Loading: 50, Lost: 30}}},
		{"cancelled while it ran", 0,
			with(status(gang.Cancelled, attempt(0, 10, 50)), func(s *ganginfo.Status) { s.Attempts[0].LostGPUMillis = 2 * 50_000 }),
			outcome{work: 40 * second, Measured: Measured{Held: 100, Loading: 20}}},
		{"running when the period began", 45, status(gang.Succeeded, attempt(5, 15, 115)),
			outcome{work: 100 * second, done: 30 * second, running: true, Measured: Measured{Held: 140}}},
	} {
		g := testConverter(c.from).Gang(c.gang)
		if got := (outcome{g.Work, g.Done, g.Partial, g.RunningAtStart, g.Measured}); got != c.want {
			t.Errorf("%s:\n got %+v\nwant %+v", c.name, got, c.want)
		}
	}
}

func TestGang_ArrivesAtItsReleaseAlsoIfItWasPreempted(t *testing.T) {
	s := status(gang.Succeeded, preempted(attempt(500, 500, 550), 0), attempt(560, 560, 610))
	s.Attempts[0].Queued = at(498)
	if g := testConverter(0).Gang(s); g.Arrived != at(498) {
		t.Errorf("the gang arrived at %d, want %d", g.Arrived, at(498))
	}
}

func TestGang_WorkExcludesWhatVacatingANodeDestroyed(t *testing.T) {
	for _, cause := range []string{"drained", "maintenance", "spot", "reserved"} {
		s := status(gang.Succeeded, preempted(attempt(0, 10, 50), 50), attempt(80, 90, 190))
		s.Attempts[0].Cause = cause
		g := testConverter(0).Gang(s)
		if g.Work != 100*time.Second || g.Measured.Lost != 80 || g.Measured.Preemptions != 0 {
			t.Errorf("%s: got %s of work and %+v, want 100s, 80 GPU-s lost and no preemption", cause, g.Work, g.Measured)
		}
	}
}

func TestLines_OmitGangsThatDidNotCompete(t *testing.T) {
	for name, s := range map[string]*ganginfo.Status{
		"ended before the period":  status(gang.Succeeded, attempt(0, 10, 20)),
		"paused before the period": with(status(gang.Queued, attempt(0, 10, 20)), func(s *ganginfo.Status) { s.Held = true }),
		"held":                     with(status(gang.Queued), func(s *ganginfo.Status) { s.Held = true }),
		"blocked":                  with(status(gang.Queued), func(s *ganginfo.Status) { s.Blocked = true }),
		"warm-up":                  with(status(gang.Succeeded, attempt(200, 210, 210)), func(s *ganginfo.Status) { s.Spec.Warmup = true }),
		"its dependency failed": with(status(gang.Cancelled), func(s *ganginfo.Status) {
			s.Spec.After = []gang.Dependency{{Gang: "other"}}
			s.Times.Ended = at(500)
		}),
	} {
		if lines := testConverter(100).Lines(s); lines != nil {
			t.Errorf("%s: got %+v", name, lines[0].Gang)
		}
	}
}

func TestLines_DefineEachNodeSetOnce(t *testing.T) {
	c := testConverter(0)
	s := status(gang.Queued)
	s.Spec.Template = "east"
	lines := c.Lines(s)
	want := &cluster.SubsetSpec{Name: "template/east", Invert: true, Nodes: []string{"slow"}}
	if len(lines) != 2 || !reflect.DeepEqual(lines[0].Set, want) {
		t.Fatalf("got %+v, want the set %+v and the gang", lines, want)
	}
	if again := c.Lines(s); len(again) != 1 || !reflect.DeepEqual(again[0].Gang.Within, []string{want.Name}) {
		t.Errorf("a second gang got %+v", again)
	}
}

func TestLines_HoldNothingPrivate(t *testing.T) {
	s := status(gang.Queued)
	s.Spec.Params = []byte(`{"prompt": "private"}`)
	s.Spec.Labels = map[string]string{"private": "private"}
	s.Spec.Overrides = &gang.Overrides{Args: []string{"private"}}
	s.Spec.User = "private"
	if text, err := json.Marshal(testConverter(0).Lines(s)); err != nil || strings.Contains(string(text), "private") {
		t.Errorf("got %s, %v", text, err)
	}
}

package scheduler

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// setFixture applies each event to an engine and to a copy restored from its snapshot.
type setFixture struct {
	*testing.T
	e   *Engine
	now time.Time
	seq uint64
}

func newSetFixture(t *testing.T, nodes int) *setFixture {
	f := &setFixture{T: t, now: time.Unix(1e9, 0).UTC(), e: New(Config{
		Tiers:  []Tier{{Name: "high", Priority: 2, Preempts: []string{"low"}, Grace: time.Minute}, {Name: "low", Priority: 1}},
		Models: []Model{{Name: "slow", Load: 30 * time.Second}},
	})}
	for i := range nodes {
		f.join(fmt.Sprint("n", i))
	}
	return f
}

func (f *setFixture) join(id string) []Decision {
	return f.apply(NodeSet{cluster.Spec{ID: id, Name: id, Schedulable: true, GPUs: []cluster.GPU{{UUID: id, Model: "H100", Healthy: true}}}})
}

// apply returns the decisions other than Wait and Reserve.
func (f *setFixture) apply(ev Event) []Decision {
	f.Helper()
	var snapshot Snapshot
	if err := json.Unmarshal(gang.Encode(f.e.Snapshot()), &snapshot); err != nil {
		f.Fatal(err)
	}
	restored, err := Restore(f.e.state.Config, snapshot)
	if err != nil {
		f.Fatal(err)
	}
	f.now = f.now.Add(5 * time.Second)
	got, err := f.e.Apply(ev, f.now)
	if again, _ := restored.Apply(ev, f.now); err != nil || !reflect.DeepEqual(got, again) {
		f.Fatalf("%+v: error %v, decisions %+v, after a restore %+v", ev, err, got, again)
	}
	return slices.DeleteFunc(got, func(d Decision) bool {
		_, waits := d.(Wait)
		_, reserves := d.(Reserve)
		return waits || reserves
	})
}

func (f *setFixture) submission(id gang.ID, tier string, gpus int, within ...string) Submit {
	f.seq++
	return Submit{Gang{ID: id, Seq: f.seq, Attempt: 1, Within: within, Spec: &gang.Spec{Tenant: "t", Tier: tier, GPUs: gpus, GPUsPerNode: 1}}}
}

func (f *setFixture) requireDecisions(decisions []Decision, want string) {
	f.Helper()
	var got []string
	for _, d := range decisions {
		switch d := d.(type) {
		case Start:
			got = append(got, fmt.Sprintf("%s on %s", d.ID, d.Placement[0].Node))
		case Stop:
			got = append(got, fmt.Sprintf("stop %s", d.ID))
		}
	}
	if strings.Join(got, ", ") != want {
		f.Fatalf("got %q, want %q", got, want)
	}
}

func TestNodeSets_GangRunsOnlyInTheirIntersection(t *testing.T) {
	f := newSetFixture(t, 4)
	f.apply(Together{DefineSet{Name: "a", Nodes: []string{"n1", "n2", "n9"}}, DefineSet{Name: "b", Nodes: []string{"n1"}, Invert: true}})
	f.requireDecisions(f.apply(f.submission("x", "low", 1, "a", "b")), "x on n2")
	f.requireDecisions(f.apply(f.submission("y", "low", 1, "a", "b")), "")
	f.requireDecisions(f.join("n9"), "y on n9")
	f.requireDecisions(f.apply(f.submission("z", "low", 1, "a", "b")), "")
	f.requireDecisions(f.apply(Restrict{ID: "z", Within: []string{"a"}}), "z on n1")
}

func TestNodeSets_EmptySetBlocksOnlyItsGangs(t *testing.T) {
	f := newSetFixture(t, 2)
	f.apply(DefineSet{Name: "a", Reason: "nodes with a fast disk"})
	f.requireDecisions(f.apply(f.submission("running", "low", 1)), "running on n0")
	f.requireDecisions(f.apply(f.submission("x", "high", 1, "a")), "")
	if code, why, _, _ := f.e.Explainer(f.now).Explain("x"); code != client.WaitConstraint || !strings.Contains(why, "nodes with a fast disk (0 of 2 nodes)") {
		t.Fatalf("x has the wait code %s and the reason %q, want a constraint that names the set", code, why)
	}
	f.requireDecisions(f.apply(f.submission("other", "low", 1)), "other on n1")
	// The victim must be in the set, although the other gang would lose less.
	f.requireDecisions(f.apply(UpdateSet{Name: "a", Add: []string{"n0"}}), "stop running")
	f.requireDecisions(f.apply(Release{Seat{ID: "running", Attempt: 1, Member: 0}}), "x on n0")
}

func TestNodeSets_RestrictReservations(t *testing.T) {
	f := newSetFixture(t, 3)
	f.apply(DefineSet{Name: "a", Nodes: []string{"n0", "n1"}})
	f.requireDecisions(f.apply(f.submission("running", "low", 1, "a")), "running on n0")
	f.requireDecisions(f.apply(f.submission("wide", "low", 2, "a")), "")
	f.requireDecisions(f.apply(f.submission("x", "low", 1)), "x on n2")
	f.requireDecisions(f.apply(f.submission("y", "low", 1)), "")
	f.requireDecisions(f.apply(DeleteSet{Name: "a"}), "y on n1")
}

func TestNodeSets_AreObeyedUnderRandomEvents(t *testing.T) {
	f := newSetFixture(t, 6)
	random := rand.New(rand.NewPCG(1, 2))
	some := func(all ...string) []string {
		return slices.DeleteFunc(all, func(string) bool { return random.IntN(3) == 0 })
	}
	sets := make(map[string][]string)
	within := make(map[gang.ID][]string)
	var running []Together
	starts := 0
	for i := range 1000 {
		var ev Event = Tick{}
		name := []string{"a", "b"}[random.IntN(2)]
		recent := gang.ID(fmt.Sprint("g", i-random.IntN(8)))
		switch roll := random.IntN(20); {
		case roll < 4:
			s := f.submission(gang.ID(fmt.Sprint("g", i)), []string{"high", "low"}[random.IntN(2)], 1+random.IntN(3), some("a", "b")...)
			s.Gang.Spec.Model = []string{"", "slow"}[random.IntN(2)]
			ev = s
			within[s.Gang.ID] = s.Gang.Within
		case roll < 8:
			sets[name] = some("n0", "n1", "n2", "n3", "n4", "n5")
			ev = DefineSet{Name: name, Nodes: sets[name]}
		case roll == 8:
			ev = DeleteSet{name}
			sets[name] = nil
		case roll < 15 && (f.e.IsPending(recent) || f.e.state.Runs.ByID[recent] != nil):
			within[recent] = some("a", "b")
			ev = Restrict{recent, within[recent]}
		case roll >= 15 && len(running) > 0:
			ev = running[0]
			running = running[1:]
		}
		for _, d := range f.apply(ev) {
			start, ok := d.(Start)
			if !ok {
				continue
			}
			var release Together
			for member, m := range start.Placement {
				release = append(release, Release{Seat{ID: start.ID, Attempt: 1, Member: member}})
				if slices.ContainsFunc(within[start.ID], func(set string) bool { return !slices.Contains(sets[set], m.Node) }) {
					t.Fatalf("%s is within %v of %v, but started on %s", start.ID, within[start.ID], sets, m.Node)
				}
			}
			running = append(running, release)
			starts++
		}
	}
	if starts < 100 {
		t.Fatalf("only %d gangs started", starts)
	}
}

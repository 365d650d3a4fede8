package preemption

import (
	"reflect"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/cluster/clustertest"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// nodeRun occupies one whole node.
type nodeRun struct{ held Holding }

func (*nodeRun) Started() (time.Time, uint64) { return time.Time{}, 0 }
func (*nodeRun) Account() *fairshare.Account  { return nil }
func (r *nodeRun) Holding(int) *Holding       { return &r.held }
func (r *nodeRun) Placement() gang.Placement {
	return gang.Placement{{Node: r.held.Node.ID, GPUs: r.held.GPUs.Indexes()}}
}

func TestChooseVictims_FindsTheCheapestSetWithinOneDomain(t *testing.T) {
	c := clustertest.New(t, "a", "b", "b", "a")
	placer := placement.New(c, placement.Options{})
	calendar := reservation.NewCalendar(c, placer)
	var candidates []Candidate
	for i, n := range c.Nodes() {
		calendar.SetNode(n)
		c.Allocate(n, clustertest.Whole, gang.Need{})
		candidates = append(candidates, Candidate{Run: &nodeRun{Holding{Node: n, GPUs: clustertest.Whole}}, Loss: []float64{1, 2, 3, 9}[i]})
	}
	chosen, at, _ := NewSelector(c, placer, calendar).ChooseVictims(&Query{
		Size:       placement.Size{Request: placement.Request{Members: 2, PerNode: 8, Require: 0}, Slower: 1},
		Domains:    func(string) []*cluster.Domain { return c.Root().Children() },
		Candidates: func() []Candidate { return candidates },
		Veto:       func([]Candidate, *placement.Result) Run { return nil },
	})
	if !reflect.DeepEqual(chosen, candidates[1:3]) || at.Members[0].Node != "n1" {
		t.Errorf("got the victims %+v and the placement %+v, want the two runs in leaf b", chosen, at)
	}
}

package scheduler

import (
	"fmt"
	"testing"
	"time"
	"unsafe"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// queueOf returns an engine with one node and n pending gangs, which alternate between two shapes.
func queueOf(tb testing.TB, n int, schedulable bool) (*Engine, []gang.ID) {
	e := New(Config{Levels: []string{"leaf"}, Tiers: []Tier{{Name: "production", Priority: 1}}, Policy: Policy{Arrival: true, NoBackfill: true}})
	node := benchNode("n-0", "l0")
	node.Schedulable = schedulable
	all := Together{NodeSet{node}, Occupy{Seat: Seat{ID: "busy", Attempt: 1, Member: 0}, Place: gang.Member{Node: "n-0", GPUs: []int{0}}}}
	ids := make([]gang.ID, n)
	for i := range n {
		g := benchRequest(fmt.Sprintf("g%d", i), 1, []string{"", "leaf"}[i%2])
		g.Seq = uint64(i + 1)
		ids[i] = g.ID
		all = append(all, Submit{g})
	}
	if _, err := e.Apply(all, time.Unix(0, 0)); err != nil {
		tb.Fatal(err)
	}
	return e, ids
}

// The explanation that the gangs of a long queue share is computed once, whatever blocks them.
func TestExplainer_ComputesSharedReasonsOnce(t *testing.T) {
	const n = 10_000
	for _, c := range []struct {
		name        string
		schedulable bool
		codes       map[client.WaitCode]int
		sentences   int
	}{
		{"blocked by the first gang", true, map[client.WaitCode]int{client.WaitCapacity: 1, client.WaitReserved: n - 1}, 2},
		{"all blocked by capacity", false, map[client.WaitCode]int{client.WaitCapacity: n}, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			e, ids := queueOf(t, n, c.schedulable)
			x := e.Explainer(e.state.Now)
			codes := make(map[client.WaitCode]int)
			made := make(map[*byte]bool) // the distinct reason strings, by address
			for i, id := range ids {
				r, position, waits := x.Reason(id)
				code := r.Code
				reason := r.Detail
				if !waits || position != i+1 || reason == "" {
					t.Fatalf("%s: pending = %t, position = %d, reason = %q, want its place in arrival order and a reason", id, waits, position, reason)
				}
				codes[code]++
				made[unsafe.StringData(reason)] = true
			}
			if fmt.Sprint(codes) != fmt.Sprint(c.codes) || len(made) != c.sentences {
				t.Errorf("codes %v, %d distinct reasons; want %v, %d", codes, len(made), c.codes, c.sentences)
			}
		})
	}
}

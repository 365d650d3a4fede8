package capacity

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestSizeBound_DropsOnlyWhenTheAutoscalerRemovesAMachine(t *testing.T) {
	for name, c := range map[string]struct {
		node, removed int // node 1 is released
		downFor       time.Duration
		want          int
	}{
		"removed at once":              {1, 1, 0, 1},
		"removed slowly":               {1, 1, 5 * time.Minute, 1},
		"the released node vanishes":   {1, 0, time.Hour, 2},
		"the node in service vanishes": {0, 0, time.Hour, 2},
	} {
		t.Run(name, func(t *testing.T) {
			r := withReleasedNode(t)
			r.remove(r.in.Nodes[c.node].ID)
			r.pass(c.downFor)
			r.failOver()
			r.in.Removed = map[string]int{r.plan.Pools[0].Name: c.removed}
			r.round()
			r.in.Removed = nil
			r.failOver()
			r.wants(1)
			if got := r.plan.Pools[0].SizeBound; got != c.want {
				t.Errorf("got %d, want %d", got, c.want)
			}
		})
	}
}

func TestSizeBound_CoversASilentSpotNodeAfterAReset(t *testing.T) {
	r := newRig(t, spot())
	r.join(spot(), 3)
	r.in.Nodes[0].Phase = Reclaimed
	r.round()
	r.expect(r.plan.Pools[0].SizeBound >= 3, "a bound that covers all three machines")
}

func TestSizeBound_IsNeverBelowTheProvidersCount(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		p := onDemand()
		p.Max, p.Boot = 6, time.Minute
		r, count := newRig(t, p), 4
		r.join(p, count)
		r.pass(r.cfg.ScaleDownAfter + time.Minute)
		rt.Repeat(map[string]func(*rapid.T){
			"submit":    func(*rapid.T) { r.submit(1, 16, 3*time.Minute) },
			"wait":      func(*rapid.T) { r.pass(6 * time.Minute) },
			"fail over": func(*rapid.T) { r.failOver() },
			"deliver":   func(*rapid.T) { r.join(p, min(1, count-len(r.in.Nodes))) },
			"grow":      func(*rapid.T) { count = max(count, r.plan.Pools[0].Wanted) },
			"leave": func(rt *rapid.T) {
				empty := slices.DeleteFunc(slices.Clone(r.in.Nodes), func(n Node) bool { return r.node(n.ID).Used() > 0 })
				if len(empty) == 0 {
					return
				}
				id := rapid.SampledFrom(empty).Draw(rt, "node").ID
				r.remove(id)
				if count > r.plan.Pools[0].Wanted && rapid.Bool().Draw(rt, "by the autoscaler") {
					count, r.in.Removed = count-1, map[string]int{p.Name: 1}
				}
			},
			"": func(rt *rapid.T) {
				if last := r.plan.Pools[0]; last.Pending > last.Overdue && rapid.Bool().Draw(rt, "unguarded query") {
					count = last.SizeBound
				}
				r.round()
				r.in.Removed = nil
				if got := r.plan.Pools[0]; got.SizeBound < count {
					rt.Fatalf("the provider has %d machines, got %+v", count, got)
				}
			},
		})
	})
}

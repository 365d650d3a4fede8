package scheduler

import (
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

func TestDisfavor_Placement(t *testing.T) {
	for name, c := range map[string]struct {
		nodes          int
		disfavor, want []string
	}{
		"another node is free":    {1, []string{"n-0"}, []string{"n-1"}},
		"the worst is left first": {2, []string{"n-1", "n-0"}, []string{"n-0", "n-2"}},
		"all are disfavored":      {2, []string{"n-0", "n-1", "n-2"}, []string{"n-1", "n-2"}},
		"all are needed":          {3, []string{"n-0"}, []string{"n-0", "n-1", "n-2"}},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHarness(t, benchNode("n-0", "l0"), benchNode("n-1", "l0"), benchNode("n-2", "l0"))
			g := gangNeeding("retry", "low", 8*c.nodes, gang.Need{}, time.Hour)
			g.Spec.GPUsPerNode = 8
			g.Disfavor = c.disfavor
			h.submit(g)
			_, at := h.outcome("retry")
			var got []string
			for _, m := range at {
				got = append(got, m.Node)
			}
			slices.Sort(got)
			if !slices.Equal(got, c.want) {
				t.Errorf("placed on %v, want %v", got, c.want)
			}
		})
	}
}

func TestDisfavor_Preemption(t *testing.T) {
	free := []string{"n-1"}
	for name, c := range map[string]struct {
		avoid, disfavor  []string
		starts, preempts bool
	}{
		"disfavored": {nil, free, true, false},
		"both":       {free, free, false, false},
		"avoided":    {free, nil, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHarness(t, benchNode("n-0", "l0"), benchNode("n-1", "l0"))
			h.submitNodes("", "neighbour", 1, 10*time.Hour)
			g := gangNeeding("retry", "high", 8, gang.Need{}, time.Hour)
			g.Avoid = c.avoid
			g.Disfavor = c.disfavor
			h.submit(g)
			_, at := h.outcome("retry")
			preempts := slices.ContainsFunc(h.decisions, func(d Decision) bool { _, ok := d.(Stop); return ok })
			if (at != nil) != c.starts || preempts != c.preempts {
				t.Errorf("decisions: %+v", h.decisions)
			}
		})
	}
}

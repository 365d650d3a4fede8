package placement

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster/clustertest"
)

func TestPlacePrefersWarmNodesThenTheTightestLeaf(t *testing.T) {
	c := clustertest.New(t, "a", "a", "a", "b", "b")
	c.Node("n1").Heat("wan", clustertest.Whole)
	c.Node("n2").Heat("wan", clustertest.Whole)
	for _, tc := range []struct {
		model   string
		members int
		first   string
	}{
		{"other", 1, "n3"}, {"other", 2, "n3"}, {"wan", 1, "n1"}, {"wan", 2, "n1"}, {"wan", 3, "n0"},
	} {
		timing := Timing{Now: time.Unix(0, 0), Model: tc.model, Load: time.Minute, Work: time.Minute}
		got := New(c, Options{}).Place(timing, Size{Request{Members: tc.members, PerNode: 8, Require: -1}, 1})
		if got == nil || got.Members[0].Node != tc.first {
			t.Errorf("%+v: placed on %+v", tc, got)
		}
	}
}

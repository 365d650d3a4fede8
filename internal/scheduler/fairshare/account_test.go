package fairshare

import (
	"slices"
	"testing"
	"time"
)

func TestUsage_DecaysByHalfLifeAndIsWeighted(t *testing.T) {
	l := NewLedger(nil, []Tenant{{Name: "a", Weight: 2}}, time.Hour)
	now := time.Unix(0, 0)
	l.Advance(now)
	a := l.Account("a")
	a.Running = 8
	l.Advance(now.Add(time.Hour))
	if got := a.Usage(0); got != (8+4)/2 {
		t.Errorf("usage after running for a half-life = %g, want 6", got)
	}
	a.Running = 0
	l.Advance(now.Add(2 * time.Hour))
	if got := a.Usage(0); got != 1 {
		t.Errorf("usage after idling for a half-life = %g, want 1", got)
	}
}

func TestMaxMin_RedistributesUnusedShares(t *testing.T) {
	if got := MaxMin([]WeightedDemand{{100, 1}, {4, 1}, {100, 3}}, 44); !slices.Equal(got, []float64{10, 4, 30}) {
		t.Errorf("MaxMin() = %v, want [10 4 30]", got)
	}
}

package handover

import (
	"testing"
	"time"
)

var (
	healthy = Outages{}
	noStore = Outages{BlobStore: true}
	noNomad = Outages{Nomad: true}
	neither = Outages{BlobStore: true, Nomad: true}
)

// handoversInAnHour simulates a leader that is elected again after each handover.
func handoversInAnHour(own Outages, other func(elapsed time.Duration) Outages) (count int) {
	var timer Timer
	for elapsed := time.Duration(0); elapsed < time.Hour; elapsed += Poll {
		if timer.Due(time.Unix(1, 0).Add(elapsed), own, []Outages{other(elapsed)}) {
			count++
		}
	}
	return count
}

func TestDue_OnlyForABetterAgent(t *testing.T) {
	for _, c := range []struct {
		own, other Outages
		want       bool
	}{
		{noStore, healthy, true},
		{noNomad, healthy, true},
		{neither, noStore, true},
		{healthy, healthy, false},
		{healthy, noNomad, false},
		{noNomad, noNomad, false},
		{noNomad, noStore, false},
		{noStore, noNomad, false},
	} {
		count := handoversInAnHour(c.own, func(time.Duration) Outages { return c.other })
		if (count > 0) != c.want {
			t.Errorf("the leader lacks %s, and the other agent %s: %d handovers", c.own, c.other, count)
		}
	}
}

func TestDue_DoesNotFlap(t *testing.T) {
	noticesLate := func(elapsed time.Duration) Outages { return Outages{BlobStore: elapsed%time.Minute > 10*time.Second} }
	if count := handoversInAnHour(noStore, noticesLate); count != 0 {
		t.Errorf("%d handovers while the other agent merely noticed each outage later", count)
	}
	if count := handoversInAnHour(noStore, func(time.Duration) Outages { return healthy }); count > 8 {
		t.Errorf("%d handovers in an hour to an agent that never leads", count)
	}
}

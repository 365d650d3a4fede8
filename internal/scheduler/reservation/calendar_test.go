package reservation

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/cluster/clustertest"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

func calendarOf(c *cluster.Cluster) *Calendar {
	cal := NewCalendar(c, placement.New(c, placement.Options{}))
	for _, n := range c.Nodes() {
		cal.SetNode(n)
	}
	cal.Reset(time.Unix(0, 0))
	return cal
}

func TestConflict_AllowsOnlyBackfillThatEndsInTime(t *testing.T) {
	c := clustertest.New(t, "a", "a", "a")
	cal := calendarOf(c)
	cal.SetUntil(c.Node("n1"), clustertest.Whole, time.Unix(0, 90))
	cal.SetUntil(c.Node("n2"), clustertest.Whole, time.Unix(0, 40))
	r := cal.Earliest(Access{}, placement.Timing{Work: 10}, []placement.Size{{Request: placement.Request{Members: 2, PerNode: 8, Require: -1}, Slower: 1}}, nil)
	if r == nil || r.Start != 40 || r.Until != 50 {
		t.Fatalf("got the reservation %+v, want one from 40 to 50", r)
	}
	cal.Add(r)
	idle := cal.HoldsOf(gang.Placement{{Node: "n0", GPUs: []int{0}}})
	if cal.Conflict(gang.Need{}, idle, 40) != nil || cal.Conflict(gang.Need{}, idle, 41) != r {
		t.Error("backfill must be admitted up to 40 and no further")
	}
}

func TestSlots_FindsGapsBetweenReservations(t *testing.T) {
	cal := calendarOf(clustertest.New(t, "a"))
	node := cal.timelines[0]
	for g := range 8 {
		node.busyUntil[g] = int64(g)
	}
	cal.Add(&Reservation{From: 20, Until: 30, Holds: []Hold{{node, 0b1111}}})
	cal.Add(&Reservation{From: 40, Until: 50, Holds: []Hold{{node, 0b11}}})
	for _, c := range []struct {
		gpus     int
		duration time.Duration
		want     []Span
	}{
		{1, 10, []Span{{0, Never}}},
		{5, 10, []Span{{4, 10}, {30, Never}}},
		{7, 10, []Span{{6, 10}, {30, 30}, {50, Never}}},
		{8, 14, []Span{{50, Never}}},
	} {
		if got := node.slots(c.gpus, stay{duration: c.duration}); !slices.Equal(got, c.want) {
			t.Errorf("%+v: got %v", c, got)
		}
	}
	if got := node.lastFreed(2, 8, stay{duration: 10}).Indexes(); !slices.Equal(got, []int{6, 7}) {
		t.Errorf("chose GPUs %v, want those that become free last", got)
	}
}

func TestRenew_SkipsAGapThatFitsOnlyAGuess(t *testing.T) {
	for assumed, want := range map[time.Duration]int64{0: 1, 30: 1, 50: 60} {
		c := clustertest.New(t, "a")
		cal := calendarOf(c)
		cal.Reset(time.Unix(0, 1))
		holds := []Hold{{cal.Timeline(c.Node("n0")), clustertest.Whole}}
		cal.Add(&Reservation{From: 40, Start: 40, Until: 60, Holds: holds})
		closed := &Reservation{From: math.MinInt64, Until: 10, Holds: holds}
		sizes := []placement.Size{{Request: placement.Request{Members: 1, PerNode: 8, Require: -1}, Slower: 1}}
		timing := placement.Timing{Now: time.Unix(0, 1), Work: 10, Assumed: assumed}
		if r := cal.Renew(Access{}, timing, closed, sizes); r == nil || r.Start != want {
			t.Errorf("assuming a run of %d: got %+v, want a start at %d", assumed, r, want)
		}
	}
}

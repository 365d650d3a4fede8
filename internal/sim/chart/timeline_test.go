package chart

import (
	"math"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// Totals do not depend on how often columns were merged, and each column covers the right time.
func TestGauge_AveragesEachColumn(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		axis := newTimeline()
		g, other := newGauge(axis), newGauge(axis)
		type change struct {
			at time.Duration
			by float64
		}
		var changes []change
		now := time.Duration(0)
		for range rapid.IntRange(1, 30).Draw(t, "changes") {
			now += time.Duration(rapid.Float64Range(0, 1).Draw(t, "pause") * math.Pow(10, float64(rapid.IntRange(0, 7).Draw(t, "scale"))) * float64(time.Second))
			c := change{now, float64(rapid.IntRange(-8, 8).Draw(t, "by"))}
			changes = append(changes, c)
			g.add(c.at, c.by)
			other.advance(now / 2 * 2)
		}
		end := now + time.Duration(rapid.IntRange(0, 1e6).Draw(t, "rest"))*time.Millisecond
		got := g.averages(end)
		if end > columns*time.Second && (len(got) < columns/2 || len(got) > columns) {
			t.Fatalf("got %d columns of width %s for %s, want half to all of the columns in use", len(got), axis.width, end)
		}
		for i, v := range got {
			from := time.Duration(i) * axis.width
			to := min(time.Duration(i+1)*axis.width, end)
			want := 0.0
			for _, c := range changes {
				if c.at < to {
					want += c.by * (to - max(from, c.at)).Seconds()
				}
			}
			if s := (to - from).Seconds(); s > 0 && math.Abs(v-want/s) > 1e-6 {
				t.Fatalf("column %d of width %s averages %g, want %g", i, axis.width, v, want/s)
			}
		}
	})
}

func TestCounter_AccumulatesAcrossColumns(t *testing.T) {
	axis := newTimeline()
	sum := newCounter(axis)
	for at := time.Duration(0); at <= 1000*time.Hour; at += time.Hour {
		sum.add(at, 1)
	}
	got := sum.cumulative(1000 * time.Hour)
	for i, v := range got {
		until := min(time.Duration(i+1)*axis.width, 1000*time.Hour)
		want := math.Ceil(until.Hours())
		if until == 1000*time.Hour {
			want = 1001
		}
		if v != want {
			t.Fatalf("the total until %s is %g, want %g", until, v, want)
		}
	}
}

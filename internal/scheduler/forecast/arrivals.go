package forecast

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
)

const (
	// Arrivals are kept in windows of one minute, for ten complete windows.
	window  = time.Minute
	windows = 10
	period  = windows * window
	// maxPerWindow limits the memory of Arrivals. 2,000 busy nodes receive about 850 gangs a minute.
	maxPerWindow = 4096
	// A tier's traffic is expected to continue at a level only if it reached that level in minRecurrences windows. A
	// single burst is therefore not expected to repeat.
	minRecurrences = 3
)

// Arrivals holds recent submissions, so that a forecast can assume that they repeat. The zero value is ready to use.
// A copy is not affected by later calls to Add on the original.
type Arrivals struct {
	// recent is a ring, indexed by window number.
	recent [windows + 1]arrivalWindow
}

type arrivalWindow struct {
	number int64
	gangs  []arrival // only appended to, so that copies can share it
}

type arrival struct {
	at   time.Time
	gang scheduler.Gang
}

func windowOf(at time.Time) int64 { return at.Unix() / int64(window/time.Second) }

// Add records a gang that is queued for the first time.
func (a *Arrivals) Add(g scheduler.Gang, now time.Time) {
	number := windowOf(now)
	w := &a.recent[uint64(number)%uint64(len(a.recent))]
	if w.number != number {
		*w = arrivalWindow{number: number}
	}
	if len(w.gangs) < maxPerWindow && !g.Held && !g.Spec.Warmup {
		w.gangs = append(w.gangs, arrival{now, scheduler.Gang{Attempt: 1, Spec: g.Spec.WithoutParams(), Within: g.Within}})
	}
}

// recurrent returns the arrivals of the period before now, without bursts, oldest first.
func (a *Arrivals) recurrent(now time.Time) (out []arrival) {
	counts := make(map[string]*[windows + 1]int) // the arrivals in each window, keyed by tier
	var all []arrival
	for i, w := range a.recent {
		for _, g := range w.gangs {
			if now.Sub(g.at) >= period {
				continue
			}
			if counts[g.gang.Spec.Tier] == nil {
				counts[g.gang.Spec.Tier] = new([windows + 1]int)
			}
			counts[g.gang.Spec.Tier][i]++
			all = append(all, g)
		}
	}
	type tierWindow struct {
		tier   string
		number int64
	}
	for _, byWindow := range counts {
		slices.Sort(byWindow[:])
	}
	taken := make(map[tierWindow]int)
	for _, g := range all {
		key := tierWindow{g.gang.Spec.Tier, windowOf(g.at)}
		taken[key]++
		if taken[key] <= counts[key.tier][windows+1-minRecurrences] {
			out = append(out, g)
		}
	}
	slices.SortStableFunc(out, func(a, b arrival) int { return cmp.Compare(a.at.UnixNano(), b.at.UnixNano()) })
	return out
}

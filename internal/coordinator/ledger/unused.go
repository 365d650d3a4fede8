package ledger

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// dayCapacity is the cluster's GPU time on one day.
type dayCapacity struct{ gpuMillis, unavailableMillis int64 }

// unused returns the capacity of each period that no gang held, and the time from which the capacity is known. held
// has the GPU-milliseconds of all gangs on each day.
func (s Snapshot) unused(q ganginfo.UsageQuery, held map[time.Time]int64) (rows []ganginfo.UnusedRow, from time.Time) {
	if len(s.capacity) == 0 {
		return nil, time.Time{}
	}
	byPeriod := make(map[string]ganginfo.UnusedRow)
	for date, capacity := range s.capacityByDay() {
		if !q.Covers(date) || date.After(s.now) {
			continue
		}
		// Capacity is sampled, but held time is exact. Where the two disagree, the held time wins.
		notHeld := max(0, capacity.gpuMillis-held[date])
		unavailable := min(capacity.unavailableMillis, notHeld)
		period := periodOf(date, q.Period)
		row := byPeriod[period]
		row.Period = period
		row.UnavailableMillis += unavailable
		row.IdleMillis += notHeld - unavailable
		byPeriod[period] = row
	}
	rows = slices.SortedFunc(maps.Values(byPeriod), func(a, b ganginfo.UnusedRow) int { return cmp.Compare(a.Period, b.Period) })
	return rows, time.UnixMilli(slices.MinFunc(s.capacity, compareMonths).From)
}

func compareMonths(a, b *Capacity) int { return cmp.Compare(a.Month, b.Month) }

// capacityByDay returns the stored capacity, plus the time since the last write. It is keyed by UTC midnight.
func (s Snapshot) capacityByDay() map[time.Time]dayCapacity {
	days := make(map[time.Time]dayCapacity)
	for _, m := range s.capacity {
		first, _ := time.Parse(monthLayout, m.Month)
		for i, millis := range m.GPUMillis {
			if millis > 0 {
				days[first.AddDate(0, 0, i)] = dayCapacity{millis, m.UnavailableMillis[i]}
			}
		}
	}
	newest := slices.MaxFunc(s.capacity, compareMonths)
	for date, part := range (interval{newest.Until, s.now.UnixMilli()}).days() {
		sum := days[date]
		sum.gpuMillis += int64(newest.Count.GPUs) * part.millis()
		sum.unavailableMillis += int64(newest.Count.Unavailable) * part.millis()
		days[date] = sum
	}
	return days
}

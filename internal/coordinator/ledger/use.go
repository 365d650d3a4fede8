package ledger

import (
	"iter"
	"math"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// Use is an interval in which GPUs were held.
type Use struct {
	gang.UsageKey
	GPUs        int
	From, Until time.Time
	// Work is that of the attempt that held the GPUs. If WorkKnown is false, the interval counts as neither work nor loading.
	Work      gang.Work
	WorkKnown bool
	// GPUHourPrice is 0 if the node has no price.
	GPUHourPrice float64
	// Utilization is divided among the days in proportion to their GPU time.
	Utilization gang.Utilization
}

// interval takes its length from the monotonic clock, as the account does. The history and the account then agree even
// if the wall clock was set during the interval.
func (u *Use) interval() interval {
	end := u.Until.UnixMilli()
	return interval{end - u.Until.Sub(u.From).Milliseconds(), end}
}

// Months returns the number of Month records that charging u writes.
func (u *Use) Months() int { return u.interval().months() }

// days yields the usage of each UTC day that the history retains.
func (u *Use) days() iter.Seq2[time.Time, ganginfo.UsageTotals] {
	return func(yield func(time.Time, ganginfo.UsageTotals) bool) {
		for date, part := range u.interval().days() {
			if !yield(date, u.totals(part)) {
				return
			}
		}
	}
}

// totals returns the usage in a part of the interval.
func (u *Use) totals(part interval) (t ganginfo.UsageTotals) {
	t.GPUMillis = int64(u.GPUs) * part.millis()
	if u.WorkKnown {
		t.WorkMillis = int64(u.GPUs) * u.Work.Overlap(part.from, part.until)
		t.LoadingMillis = t.GPUMillis - t.WorkMillis
	}
	microsPerMilli := u.GPUHourPrice * 1e6 / float64(time.Hour.Milliseconds())
	t.CostMicros = int64(math.Round(float64(t.GPUMillis) * microsPerMilli))
	prorate := func(amount int64) int64 {
		return int64(math.Round(float64(max(0, amount)) * float64(part.millis()) / float64(u.interval().millis())))
	}
	t.Utilization.MeasuredMillis = prorate(u.Utilization.MeasuredMillis)
	t.Utilization.BusyMillis = prorate(u.Utilization.BusyMillis)
	return t
}

// LossMonths returns an upper bound on the number of Month records that recording the losses writes.
func LossMonths(losses []gang.Loss) (months int) {
	for _, loss := range losses {
		months = max(months, interval{loss.From, loss.Until}.months()) // the losses of one attempt begin together
	}
	return months
}

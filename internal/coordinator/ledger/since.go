package ledger

import (
	"time"

	"github.com/gangd/gangd/internal/policy"
)

// Since returns each tenant's usage from the start of a UTC day on, including what is not yet charged.
func (s Snapshot) Since(start time.Time) map[string]policy.Amount {
	hours := func(millis int64) float64 { return float64(millis) / float64(time.Hour.Milliseconds()) }
	out := make(map[string]policy.Amount)
	firstMonth := start.Format(monthLayout)
	for _, m := range s.months {
		if m.Month < firstMonth {
			continue
		}
		var millis, micros int64
		for i := range m.GPUMillis {
			if m.Month > firstMonth || i+1 >= start.Day() {
				millis += m.GPUMillis[i]
				micros += m.CostMicros[i]
			}
		}
		out[m.Tenant] = out[m.Tenant].Plus(policy.Amount{GPUHours: hours(millis), Cost: float64(micros) / 1e6})
	}
	for _, u := range s.uncharged {
		for date, usage := range u.days() {
			if !date.Before(start) {
				out[u.Tenant] = out[u.Tenant].Plus(policy.Amount{GPUHours: hours(usage.GPUMillis), Cost: hours(usage.GPUMillis) * u.GPUHourPrice})
			}
		}
	}
	return out
}

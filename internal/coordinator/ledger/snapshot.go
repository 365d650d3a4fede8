package ledger

import (
	"time"

	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// Snapshot is a consistent view of the ledger that any goroutine may read.
type Snapshot struct {
	now           time.Time
	totals        map[string]int64
	months        []*Month
	capacity      []*Capacity
	uncharged     []Use
	organizations map[string]string // keyed by tenant
}

// Snapshot returns a snapshot, which costs one pointer copy per record. uncharged is the use that is still in progress.
func (l *Ledger) Snapshot(now time.Time, uncharged []Use) Snapshot {
	return Snapshot{
		now: now, totals: l.Totals(), months: l.history.months.Unordered(), capacity: l.capacity.months.Unordered(), uncharged: uncharged,
	}
}

// WithOrganizations attributes all charges of each tenant to an organization.
func (s Snapshot) WithOrganizations(byTenant map[string]string) Snapshot {
	s.organizations = byTenant
	return s
}

// heldToday returns the GPU-milliseconds that all gangs have held on the current UTC day.
func (s Snapshot) heldToday() (millis int64) {
	report, _ := s.Report(ganginfo.UsageQuery{From: s.now.UTC().Truncate(day)}) // one row cannot exceed the limit
	for _, row := range report.Rows {
		millis += row.GPUMillis
	}
	return millis
}

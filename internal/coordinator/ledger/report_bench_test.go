package ledger

import (
	"fmt"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// BenchmarkReport covers 13 months in which 200 tenants use 3 models with 5 submitters each, every day.
func BenchmarkReport(b *testing.B) {
	now := newYear.Add(30 * day)
	l := New(new(writeset.Set), time.Hour)
	for i := range 200 * 3 * 5 {
		key := gang.UsageKey{Tenant: fmt.Sprint("tenant-", i%200), Tier: "production", Model: fmt.Sprint("model-", i/200%3), User: fmt.Sprint("user-", i/600)}
		l.Charge(Use{UsageKey: key, GPUs: 4, From: historyStart(now), Until: now, WorkKnown: true, GPUHourPrice: 2})
	}
	l.SampleCapacity(historyStart(now), GPUCount{GPUs: 16_000}, func() []Use { return nil })
	b.Run("snapshot", func(b *testing.B) {
		for b.Loop() {
			l.Snapshot(now, nil)
		}
	})
	for name, q := range map[string]ganginfo.UsageQuery{
		"tenant":    {ByTenant: true},
		"default":   {Period: "month", ByTenant: true, ByTier: true, ByModel: true},
		"submitter": {Period: "month", ByTenant: true, BySubmitter: true},
		"day":       {Period: "day", ByTenant: true},
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if _, err := l.Snapshot(now, nil).Report(q); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

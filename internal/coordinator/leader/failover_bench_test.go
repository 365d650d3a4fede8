package leader

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/recovery"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// BenchmarkFailover measures a new leader's own work, from the raw Consul records to its first decision, with a long
// queue across 50 tenants.
func BenchmarkFailover(b *testing.B) {
	for _, queued := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint(queued), func(b *testing.B) {
			var records []recovery.KV
			for i := range queued {
				spec := simSpec(8*(1+i%10), 8)
				spec.Version = gang.SchemaVersion
				spec.Tenant = fmt.Sprint("t", i%50)
				spec.Estimate = time.Duration(1+i%10) * time.Minute
				r := gang.Record{
					Version: gang.SchemaVersion, ID: gang.ID(fmt.Sprintf("g-%08d", i)), State: gang.Queued, Seq: uint64(i + 1), Tenant: spec.Tenant,
					Tier: spec.Tier, Template: spec.Template, GPUs: spec.GPUs, PerNode: 8,
				}
				records = append(records, recovery.KV{Key: gang.RecordKey(r.ID), Value: gang.Encode(&r)}, recovery.KV{Key: gang.SpecKey(r.ID), Value: gang.Encode(&spec)})
			}
			b.ResetTimer()
			for range b.N {
				measureFailover(b, records)
			}
		})
	}
}

func measureFailover(b *testing.B, records []recovery.KV) {
	started := time.Now()
	lap := func(unit string) {
		b.ReportMetric(float64(time.Since(started).Milliseconds()), unit)
		started = time.Now()
	}
	found, err := recovery.Reconcile(DecodeAll(slices.Clone(records)), time.Now())
	if err != nil || len(found.Damages) > 0 {
		b.Fatalf("%v, %v", err, found.Damages)
	}
	lap("decode-ms")
	rules := scheduler.Config{
		Levels: []string{"leaf"},
		Tiers: []scheduler.Tier{
			{Name: "interactive", Priority: 300, Preempts: []string{"background"}, Grace: 5 * time.Second},
			{Name: "production", Priority: 200, Preempts: []string{"background"}, Grace: 5 * time.Second},
			{Name: "background", Priority: 100, MinShare: 0.1, Protected: 100 * time.Millisecond},
		},
		HalfLife: time.Hour,
	}
	core := coordinator.NewCore(coordinator.Config{Rules: rules, ReadyTimeout: time.Minute, Lease: 15 * time.Second, LaneIdle: time.Minute, MaxQueue: 1_000_000, MaxFinished: 1000})
	now := time.Now().Round(0)
	core.Step(now, found.Restored)
	lap("restore-ms")
	observeNode(func(in msg.Input) { core.Step(now, in) })
	if !core.View().Deciding() {
		b.Fatal("the core has not started to schedule")
	}
	lap("decide-ms")
	if _, s := core.Engine(); len(s.Waiting)+len(s.Runs) == 0 {
		b.Fatal("the engine has no gangs")
	}
	lap("snapshot-ms")
}

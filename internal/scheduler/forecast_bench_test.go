package scheduler

import (
	"runtime"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// BenchmarkForecast compares the CPU time that a plan takes from the leader's loop (capture)
// with the rest, at 2,000 nodes with 10,000 gangs queued.
func BenchmarkForecast(b *testing.B) {
	s := busySite(b, 2000, 0, true)
	for _, tier := range []string{"interactive", "production"} {
		b.Run(tier, func(b *testing.B) {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			var inLoop, total time.Duration
			for b.Loop() {
				g := s.submission(gang.Spec{Name: "planned", Tenant: "t0", Tier: tier, GPUs: 32}).Gang
				began, result := threadTime(), new(gang.PlannedGang)
				capture := s.e.Capture()
				inLoop += threadTime() - began
				e, err := Restore(s.e.cfg, capture.Snapshot())
				if err != nil {
					b.Fatal(err)
				}
				f := NewForecast(e, []Candidate{{Gang: g, Result: result}}, map[gang.ID]gang.ID{g.ID: ""})
				if _, err := f.Run(e.now, func() bool { return threadTime()-began > 3*time.Second }); err != nil {
					b.Fatal(err)
				}
				total += threadTime() - began
				b.ReportMetric(float64(len(result.Members)), "members")
				b.ReportMetric(e.now.Sub(s.e.now).Seconds(), "simulated-s")
			}
			b.ReportMetric(inLoop.Seconds()*1000/float64(b.N), "capture-ms")
			b.ReportMetric(total.Seconds()*1000/float64(b.N), "total-ms")
		})
	}
}

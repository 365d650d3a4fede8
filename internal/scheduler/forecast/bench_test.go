package forecast

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

func threadTime() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t); err != nil {
		panic(err)
	}
	return time.Duration(t.Nano())
}

// busyCluster returns 2,000 full nodes and a queue, from 50 tenants and for seven models.
func busyCluster(b *testing.B, queued int) *testCluster {
	rules := testRules()
	rules.HalfLife = time.Hour
	rules.Opening = time.Second
	for i := range 7 {
		rules.Models = append(rules.Models, scheduler.Model{Name: fmt.Sprint("m", i), Load: time.Duration(20+10*i) * time.Second})
	}
	tc := newTestCluster(b, rules, 2000)
	rng := rand.New(rand.NewPCG(1, 2))
	for submitted := 0; submitted < queued+1000; submitted += 500 { // about 1,000 run
		var all scheduler.Together
		for range 500 {
			g := tc.gang("low", fmt.Sprint("t", rng.IntN(50)), []int{1, 2, 4, 8, 8, 16, 32, 64}[rng.IntN(8)], time.Duration(30+rng.IntN(1200))*time.Second)
			g.Spec.Model = fmt.Sprint("m", rng.IntN(7))
			all = append(all, scheduler.Submit{Gang: g})
		}
		tc.apply(all)
	}
	return tc
}

// measure reports the CPU time that a forecast takes on the leader's loop (capture), and in total.
func (tc *testCluster) measure(b *testing.B, limit time.Duration, run func(State, func() bool) error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var inLoop, total time.Duration
	for b.Loop() {
		began := threadTime()
		capture := tc.engine.Capture()
		inLoop += threadTime() - began
		var deadline time.Duration
		err := run(State{tc.engine.Rules(), capture.Snapshot(), tc.now}, func() bool {
			if deadline == 0 {
				deadline = threadTime() + limit
			}
			return threadTime() > deadline
		})
		if err != nil {
			b.Fatal(err)
		}
		total += threadTime() - began
	}
	b.ReportMetric(inLoop.Seconds()*1000/float64(b.N), "capture-ms")
	b.ReportMetric(total.Seconds()*1000/float64(b.N), "total-ms")
}

// BenchmarkForecast uses the leader's time limits.
func BenchmarkForecast(b *testing.B) {
	for _, queued := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint("queue/", queued), func(b *testing.B) {
			var r *Result
			busyCluster(b, queued).measure(b, 100*time.Millisecond, func(from State, expired func() bool) (err error) {
				r, err = Queue(from, Traffic{}, expired)
				return err
			})
			b.ReportMetric(float64(r.Simulated), "simulated")
			b.ReportMetric(float64(r.Extrapolated), "extrapolated")
		})
	}
	b.Run("plan/10000", func(b *testing.B) {
		tc := busyCluster(b, 10_000)
		result := new(client.PlannedGang)
		g := tc.gang("high", "t0", 32, time.Minute)
		tc.measure(b, 3*time.Second, func(from State, expired func() bool) error {
			*result = client.PlannedGang{}
			_, err := Plan(from, Submission{Candidates: []Candidate{{Gang: g, Result: result}}, Arrays: map[gang.ID]gang.ID{g.ID: ""}}, expired)
			return err
		})
		b.ReportMetric(time.UnixMilli(result.Starts).Sub(tc.now).Seconds(), "simulated-s")
	})
}

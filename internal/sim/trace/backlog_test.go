package trace

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim"
)

// BenchmarkBacklog reads and simulates traces that overload 64 GPUs about 1.7 times, so the queue keeps growing.
// If the cost is linear, ns/job is the same at every size.
func BenchmarkBacklog(b *testing.B) {
	cluster, err := config.ParseScenario("cluster.hcl", []byte("cluster {\n node \"n\" {\n count = 8\n }\n}\n"))
	if err != nil {
		b.Fatal(err)
	}
	for _, jobs := range []int{2_000, 20_000, 40_000} {
		b.Run(fmt.Sprint("jobs=", jobs), func(b *testing.B) {
			text := backlogCSV(jobs)
			for b.Loop() {
				parsed, err := Read("backlog.csv", strings.NewReader(text), Options{})
				if err != nil {
					b.Fatal(err)
				}
				s, _, err := (&Workload{Jobs: parsed.Jobs}).Scenario(cluster)
				if err != nil {
					b.Fatal(err)
				}
				lives, err := sim.Run(s, scheduler.New(s.EngineRules()), sim.Options{Until: sim.Forever, Brief: true}, func(sim.Record) error { return nil })
				if err != nil || len(lives) != jobs {
					b.Fatalf("simulated %d jobs: %v", len(lives), err)
				}
			}
			b.ReportMetric(float64(b.Elapsed())/float64(b.N*jobs), "ns/job")
		})
	}
}

func backlogCSV(jobs int) string {
	rng := rand.New(rand.NewPCG(1, 1))
	sizes := []int{1, 1, 1, 2, 4, 8, 16}
	var out strings.Builder
	out.WriteString("submit_s,gpus,duration_s,tenant\n")
	at := 0.0
	for i := range jobs {
		at += 20 * rng.ExpFloat64()
		fmt.Fprintf(&out, "%.0f,%d,%.0f,t%d\n", at, sizes[rng.IntN(len(sizes))], 1+450*rng.ExpFloat64(), i%5)
	}
	return out.String()
}

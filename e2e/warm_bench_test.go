package e2e

import (
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/sim/report"
)

var (
	overloadFor  = flag.Duration("overload.for", 5*time.Minute, "duration of BenchmarkWarmStarts")
	overloadSeed = flag.Uint64("overload.seed", 1, "seed of its trace")
	overloadPort = flag.Int("overload.port", 10200, "first port of its cluster")
	overloadBin  = flag.String("overload.bin", "", "directory of other binaries for its cluster, such as ../.bin/release")
)

const (
	overloadNodes, overloadGPUs = 3, 4
	overloadDemand              = 1.2 // demand as a multiple of the cluster's capacity
)

// overloadLoads are the load times of the models m0, m1 and m2.
var overloadLoads = []string{"10s", "15s", "8s"}

// arrival is a gang of one GPU that sleeps for the given seconds.
type arrival struct {
	at          time.Duration
	tier, model string
	seconds     int
}

// BenchmarkWarmStarts runs one trace on an overloaded cluster and in the simulator, and
// compares their shares of warm starts. The simulator is given the load and run times,
// while the agent has to learn them.
func BenchmarkWarmStarts(b *testing.B) {
	vars := map[string]string{"gpus_per_node": fmt.Sprint(overloadGPUs), "lane_idle": "5m", "log_level": "INFO"}
	if *overloadBin != "" {
		dir, err := filepath.Abs(*overloadBin)
		must(b, err)
		vars["bin_dir"] = dir
	}
	c := startCluster(b, clusterOptions{basePort: *overloadPort, clients: overloadNodes, vars: vars})
	for i, load := range overloadLoads {
		c.registerVariant(fmt.Sprint("m", i), []string{"-load", load})
	}
	trace := overloadTrace()
	simulated := c.simulateArrivals(trace)
	began := time.Now()
	for _, a := range trace {
		time.Sleep(time.Until(began.Add(a.at)))
		c.submitArrival(a)
	}
	time.Sleep(time.Until(began.Add(*overloadFor)))
	starts, warm, succeeded := c.countStarts()
	b.Logf("%d gangs; cluster: %d of %d starts warm, %d succeeded; simulator: %d of %d, %d succeeded",
		len(trace), warm, starts, succeeded, simulated.WarmStarts, simulated.Starts, simulated.Gangs-simulated.Unfinished)
	share := float64(warm) / float64(max(starts, 1))
	b.ReportMetric(100*share, "warm-%")
	b.ReportMetric(100*simulated.WarmShare, "simulated-warm-%")
	if *overloadBin == "" && math.Abs(share-simulated.WarmShare) > 0.1 {
		b.Error("the warm-start shares differ by more than 10 points")
	}
}

// overloadTrace generates Poisson arrivals of many short drafts and a few long renders.
func overloadTrace() []arrival {
	const drafts, draftSeconds, renderSeconds = 0.85, 10, 70
	const meanGap = (drafts*draftSeconds + (1-drafts)*renderSeconds) / (overloadDemand * overloadNodes * overloadGPUs)
	rng := rand.New(rand.NewPCG(*overloadSeed, 0))
	byPopularity := []string{"m0", "m0", "m0", "m1", "m1", "m2"}
	var trace []arrival
	for at := time.Duration(0); at < *overloadFor; at += time.Duration(rng.ExpFloat64() * meanGap * float64(time.Second)) {
		tier := "interactive"
		mean := float64(draftSeconds)
		if rng.Float64() >= drafts {
			tier = "production"
			mean = renderSeconds
		}
		model := byPopularity[rng.IntN(len(byPopularity))]
		trace = append(trace, arrival{at, tier, model, int(math.Round(mean * (0.7 + 0.6*rng.Float64())))})
	}
	return trace
}

func (c *testCluster) submitArrival(a arrival) {
	c.submitJSON(map[string]any{
		"name": a.model, "template": a.model, "tier": a.tier, "gpus": 1, "checkpoint": map[string]any{"every": "10s"},
		"params": map[string]any{"steps": a.seconds, "step_ms": 1000, "frames": 1, "clips": 1, "width": 64, "height": 64},
	})
}

func (c *testCluster) simulateArrivals(trace []arrival) report.Row {
	hcl := fmt.Sprintf("cluster {\n node \"n\" {\n count = %d\n gpus = %d\n }\n}\n", overloadNodes, overloadGPUs)
	for i, load := range overloadLoads {
		hcl += fmt.Sprintf("model \"m%d\" { load = %q }\n", i, load)
	}
	csv := []byte("submit_s,gpus,duration_s,tier,model\n")
	for _, a := range trace {
		csv = fmt.Appendf(csv, "%.3f,1,%d,%s,%s\n", a.at.Seconds(), a.seconds, a.tier, a.model)
	}
	clusterFile := filepath.Join(c.dir, "cluster.hcl")
	traceFile := filepath.Join(c.dir, "trace.csv")
	must(c.t, os.WriteFile(clusterFile, []byte(hcl), 0o644))
	must(c.t, os.WriteFile(traceFile, csv, 0o644))
	out := c.run("gangd", "trace", "-cluster", clusterFile, "-until", overloadFor.String(), "-json",
		"-checkpoint-every", "10s", "-checkpoint-cost", "500ms", "-checkpoint-restore", "100ms", traceFile)
	var reports []report.Report
	must(c.t, json.Unmarshal([]byte(out[strings.Index(out, "["):]), &reports)) // the JSON follows any warnings
	return reports[0].All
}

// countStarts counts a start as warm if it reused a Nomad allocation. This works with
// any version, and does not depend on the agent's own counters.
func (c *testCluster) countStarts() (starts, warm, succeeded int) {
	var all struct{ Gangs []ganginfo.Status }
	must(c.t, c.get("/v1/gangs?limit=1000", &all))
	used := make(map[string]bool)
	count := func(allocation string) {
		starts++
		if allocation != "" && used[allocation] {
			warm++
		}
		used[allocation] = true
	}
	for _, listed := range all.Gangs {
		s := c.status(listed.ID)
		for _, a := range s.Attempts {
			count(a.Allocation(0))
		}
		switch s.State {
		case gang.Launching, gang.Running:
			count(s.Lanes[0].Allocation)
		case gang.Succeeded:
			succeeded++
		case gang.Failed:
			c.t.Errorf("gang %s failed: %s", s.ID, s.Why)
		}
	}
	return starts, warm, succeeded
}

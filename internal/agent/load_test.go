package agent

import (
	"context"
	"flag"
	"net/http"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// The default load test is small. The full-size run is:
//
//	go test ./internal/agent -run TestLoad -v -timeout 1h -load.nodes=2000 -load.running=1000 -load.rates=14,140 -load.for=10m
var (
	loadNodes   = flag.Int("load.nodes", 40, "machines with 8 GPUs on the link")
	loadRunning = flag.Int("load.running", 10, "number of gangs that run, step and checkpoint throughout the test")
	loadQueued  = flag.Int("load.queued", 100, "number of gangs that stay queued throughout the test")
	loadRates   = flag.String("load.rates", "14", "comma-separated submission rates per second, each of which gets its own run")
	loadFor     = flag.Duration("load.for", 3*time.Second, "duration of the run at each rate")
	loadProfile = flag.String("load.profile", "", "write profiles of the agent's CPU time to `FILE`.1 and of its memory to FILE.memory.1; FILE.2 and so on are those after its start with all in Consul")
	loadFlood   = flag.Int("load.flood", 300, "clients that submit as fast as they can, at the end")
)

func TestLoad(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a real Consul")
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // the measuring process leaves the cores to the others
	b := newLoadBench(t)
	b.simulateInSubprocess()
	b.start()
	started := time.Now()
	b.await("all nodes are ready", func() bool { return b.readyNodes() == *loadNodes-1 }, b.describeUnreadyNodes)
	t.Logf("%d nodes were ready after %s; %s", *loadNodes, time.Since(started).Round(time.Millisecond), b.describeMemory())
	b.submitMany(*loadRunning, `gang "always" {
  template = "sim"
  gpus = 8
  gpu = "H100-80GB"
  estimate = "10h"
  checkpoint {}
  params = { steps = 100000, step_ms = 2000 }
}`)
	b.await("the long gangs are running", func() bool { return int(b.metric(`gangd_gangs{state="running"}`)) == *loadRunning })
	started = time.Now()
	b.submitMany(*loadQueued, `gang "waiting" {
  template = "sim"
  gpus = 8
  gpu = "`+scarceModel+`"
  params = { steps = 100000, step_ms = 10000 }
}`)
	t.Logf("%d gangs that wait were accepted in %s; %s", *loadQueued, time.Since(started).Round(time.Millisecond), b.describeMemory())
	b.await("all nodes are still ready", func() bool { return b.readyNodes() == *loadNodes-1 }, b.describeUnreadyNodes)
	closeConsoles := b.openConsoles()
	for _, text := range strings.Split(*loadRates, ",") {
		rate, err := strconv.Atoi(text)
		if err != nil {
			t.Fatal(err)
		}
		b.submitAtRate(rate)
	}
	closeConsoles()
	accepted := b.flood()
	b.coldStart()
	b.awaitState(accepted, func(gang.State) bool { return true })
}

// shortGang is a short gang that can start immediately.
const shortGang = `gang "short" {
  template = "sim"
  gpus = 8
  gpu = "H100-80GB"
  estimate = "2s"
  params = { steps = 2, step_ms = 500 }
}`

// submitAtRate submits gangs at a constant rate, without waiting for responses. It also measures raw Consul writes,
// as a baseline.
func (b *loadBench) submitAtRate(rate int) {
	b.t.Helper()
	var mu sync.Mutex
	var acknowledged, decided latencies
	var accepted []ganginfo.Status
	var requests []submission
	refused := make(map[int]int)
	withoutRetryAfter := 0 // refusals without a Retry-After header
	b.simulatorLag()
	raw := b.measureRawWrites(*loadFor)
	used := b.measureCPU()
	callAtRate(rate, func() {
		at := time.Now()
		r := b.submit(b.t.Context(), shortGang)
		mu.Lock()
		defer mu.Unlock()
		if r.status != http.StatusCreated {
			refused[r.status]++
			if r.retryAfter == "" {
				withoutRetryAfter++
			}
			return
		}
		acknowledged = append(acknowledged, r.took)
		accepted = append(accepted, r.gangs...)
		requests = append(requests, submission{interval{at, at.Add(r.took)}, parsePhases(r.phases)})
		if r.gangs[0].State == gang.Launching { // the response is sent after the placement is committed
			decided = append(decided, r.took)
		}
	})
	writes := <-raw
	b.t.Logf("%d/s: %d acknowledged, %d of them placed, refused %v\n  raw Consul write %s\n  acknowledged     %s%s\n  decided          %s%s\n  %s; the simulated nodes' timers were up to %s late%s", rate, len(acknowledged), len(decided), refused,
		writes, acknowledged, acknowledged.ratio(writes), decided, decided.ratio(writes), b.describeMemory(), b.simulatorLag(), b.warnings())
	if withoutRetryAfter > 0 || len(acknowledged) == 0 {
		b.t.Fatalf("at %d/s, %d submissions were refused without Retry-After, or none was accepted", rate, withoutRetryAfter)
	}
	b.t.Logf("%s; nodes were reported silent %.0f times; where submissions waited:\n%s", used(), b.metric(silentHosts), b.breakdown(requests))
	b.checkRefusals(refused, rate > specifiedRate)
	b.awaitState(accepted, gang.State.Terminal)
}

// flood overloads the agent with submissions. It checks that the agent refuses the excess with Retry-After, and keeps serving.
func (b *loadBench) flood() (accepted []ganginfo.Status) {
	b.t.Helper()
	var mu sync.Mutex
	statuses := make(map[int]int)
	reasons := make(map[string]int)
	withoutRetryAfter := 0
	ctx, cancel := context.WithTimeout(b.t.Context(), 3*time.Second)
	defer cancel()
	var clients sync.WaitGroup
	for range *loadFlood {
		clients.Go(func() {
			for ctx.Err() == nil {
				r := b.submit(b.t.Context(), strings.Repeat(shortGang+"\n", 10))
				mu.Lock()
				statuses[r.status]++
				reasons[r.message]++
				accepted = append(accepted, r.gangs...)
				if r.status != http.StatusCreated && r.retryAfter == "" {
					withoutRetryAfter++
				}
				mu.Unlock()
			}
		})
	}
	clients.Wait()
	b.t.Logf("%d concurrent clients got the statuses %v; %s%s", *loadFlood, statuses, b.describeMemory(), b.warnings())
	delete(reasons, "")
	for why, n := range reasons {
		b.t.Logf("  %d were refused with: %s", n, why)
	}
	if withoutRetryAfter > 0 {
		b.t.Errorf("%d refusals have no Retry-After header", withoutRetryAfter)
	}
	b.checkRefusals(statuses, true)
	b.await("the agent accepts gangs promptly again", func() bool {
		r := b.submit(b.t.Context(), shortGang)
		return r.status == http.StatusCreated && r.took < time.Second
	})
	return accepted
}

// coldStart stops the only agent, and starts it again with the full state in Consul.
func (b *loadBench) coldStart() {
	b.t.Helper()
	b.stop(b.agent)
	started := time.Now()
	b.start()
	b.await("the restarted agent accepts a gang", func() bool { return b.submit(b.t.Context(), shortGang).status == http.StatusCreated })
	b.t.Logf("with %d gangs queued, a restarted agent accepted a gang after %s; %s", *loadQueued, time.Since(started).Round(time.Millisecond), b.describeMemory())
}

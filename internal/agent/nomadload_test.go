package agent

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	nomadapi "github.com/hashicorp/nomad/api"
	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

var (
	loadRunTime   = flag.Duration("load.run", 2*time.Second, "how long each gang of TestLoadWithNomad runs")
	loadFirstNode = flag.Int("load.first-node", 0, "internal: the first node that this process simulates")
	loadNice      = flag.Int("load.nice", 5, "the niceness of the simulated nodes of TestLoadWithNomad; Nomad's is 5 more")
	loadBusy      = flag.Bool("load.busy", false, "keep one core busy during TestLoadWithNomad")
	loadNodeTest  = flag.String("load.node-binary", os.Args[0], "the test binary that simulates the nodes of TestLoadWithNomad, such as an earlier release's")
)

// nodesPerProcess keeps one garbage collection from delaying the heartbeats of the whole fleet.
const nodesPerProcess = 250

const nomadServerConfig = `
bind_addr            = "127.0.0.1"
data_dir             = %q
log_level            = "WARN"
disable_update_check = true
enable_debug         = true
advertise {
  http = "127.0.0.1"
  rpc  = "127.0.0.1"
  serf = "127.0.0.1"
}
ports {
  http = %s
  rpc  = %s
  serf = %s
}
server {
  enabled          = true
  bootstrap_expect = 1
}
# All nodes and agents connect from one address.
limits {
  rpc_max_conns_per_client  = 0
  http_max_conns_per_client = 0
}
consul {
  address          = %q
  auto_advertise   = false
  server_auto_join = false
}
`

// nomadBench is two agents with real Nomad and Consul servers, and simulated nodes. Requests go to
// the second agent, which starts as the follower.
type nomadBench struct {
	*loadBench
	api           *nomadapi.Client
	server, first *exec.Cmd
	sims          []*exec.Cmd // the last one simulates only the last node
	firstAddress  string
	// firstUsage and firstSilences are the first agent's values, just before it was killed.
	firstUsage    usage
	firstSilences float64
}

// TestLoadWithNomad starts with no lanes and a backlog of gangs, submits at specifiedRate, and kills the leader
// halfway. docs/reference/performance.md has the flags of the full-size run.
func TestLoadWithNomad(t *testing.T) {
	if rpc := os.Getenv("GANGD_LOAD_NOMAD_RPC"); rpc != "" {
		runNomadClients(t, rpc, strings.Fields(os.Getenv("GANGD_LOAD_LINK")))
		return
	}
	if testing.Short() {
		t.Skip("needs a real Nomad and Consul")
	}
	b := newNomadBench(t)
	t.Logf("before the load: %s", b.resources())
	var (
		mu       sync.Mutex
		accepted []ganginfo.Status
		requests []submission
		sent     atomic.Int64
		load     sync.WaitGroup
	)
	if *loadProfile != "" {
		load.Go(func() { b.profileNomad(*loadProfile+".nomad", *loadFor/2) })
	}
	if *loadBusy {
		b.run(exec.Command("sh", "-c", "while :; do :; done"))
	}
	var silences latencies
	load.Go(func() { silences = b.silenceLastNode(*loadFor) })
	started := time.Now()
	for left := *loadRunning; left > 0; left -= 50 {
		accepted = append(accepted, b.submitWithRetries(strings.Repeat(timedGang("background"), min(left, 50))).gangs...)
	}
	raw := b.measureRawWrites(*loadFor)
	load.Go(func() {
		callAtRate(specifiedRate, func() {
			tier := "production"
			at := time.Now()
			if sent.Add(1)%5 == 0 {
				tier = "interactive"
			}
			r := b.submitWithRetries(timedGang(tier))
			request := submission{interval{at, time.Now()}, parsePhases(r.phases)}
			mu.Lock()
			defer mu.Unlock()
			accepted = append(accepted, r.gangs...)
			requests = append(requests, request)
		})
	})
	time.Sleep(*loadFor / 2)
	failover, first := b.failOver()
	load.Wait()
	accepted = append(accepted, first...)
	during, outside := failover.split(requests)
	t.Logf("failover: the next submission was accepted after %s; %d submissions during it: %s", failover.duration().Round(time.Millisecond), len(during), durations(during))
	writes := <-raw
	t.Logf("%d submissions outside the failover: %s%s; raw Consul write %s", len(outside), durations(outside), durations(outside).ratio(writes), writes)
	t.Logf("where they waited:\n%s", b.breakdown(outside))
	t.Logf("a frozen node was reported silent after %v; healthy nodes were reported silent %.0f times",
		[]time.Duration(silences), b.firstSilences+b.metric(silentHosts)-float64(len(silences)))
	t.Logf("overload mode started %d times", len(b.logLines("the agent is overloaded")))
	t.Logf("%d gangs accepted; %s%s", len(accepted), b.resources(), b.warnings())
	defer b.checkTerms() // also explains a failure of the next check
	b.checkResults(accepted)
	b.reportFill(started)
}

type interval struct{ from, to time.Time }

func (i interval) duration() time.Duration { return i.to.Sub(i.from) }

func (i interval) overlaps(other interval) bool {
	return other.to.After(i.from) && other.from.Before(i.to)
}

// split returns the submissions that overlap i, and the others.
func (i interval) split(all []submission) (during, outside []submission) {
	for _, s := range all {
		if i.overlaps(s.interval) {
			during = append(during, s)
		} else {
			outside = append(outside, s)
		}
	}
	return during, outside
}

func timedGang(tier string) string {
	return fmt.Sprintf(`gang "load" {
  template = "ddim"
  tier     = %q
  gpus     = 8
  gpu      = "H100-80GB"
  estimate = %q
  params   = { steps = 20, step_ms = %d }
}
`, tier, *loadRunTime, loadRunTime.Milliseconds()/20)
}

// runNomadClients is a process that simulates nodes.
func runNomadClients(t *testing.T, rpc string, links []string) {
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(300)
	go writeProfileOnSignal(hclog.NewNullLogger())
	ctx, stop := signal.NotifyContext(t.Context(), syscall.SIGTERM)
	defer stop()
	var registrations errgroup.Group
	registrations.SetLimit(8)
	for i := *loadFirstNode; i < min(*loadNodes, *loadFirstNode+nodesPerProcess); i++ {
		registrations.Go(func() error {
			c, err := registerWithNomad(rpc, newSimNode(i, links))
			if err == nil {
				go c.heartbeat(ctx)
				go c.watchAllocations(ctx)
				go c.node.run(ctx)
			}
			return err
		})
	}
	if err := registrations.Wait(); err != nil {
		t.Fatal(err)
	}
	<-ctx.Done()
}

func newNomadBench(t *testing.T) *nomadBench {
	b := &nomadBench{loadBench: newLoadBench(t)}
	rpc := b.startNomad()
	b.configure(fmt.Sprintf("nomad { address = %q }\n", b.api.Address()))
	b.startReady()
	b.first = b.agent
	b.firstAddress = b.address
	leader := b.address
	link := freeAddress(t)
	b.startFollower(link)
	follower := b.address

	simulateRange := func(first, end int) {
		// Real nodes have their own cores. At the agent's priority, their many processes would get most of its share.
		sim := exec.Command("nice", "-n", fmt.Sprint(*loadNice), *loadNodeTest, "-test.run=^TestLoadWithNomad$", "-test.timeout=0", fmt.Sprint("-load.nodes=", end), fmt.Sprint("-load.first-node=", first))
		if *loadProfile != "" && first == 0 {
			sim.Args = append(sim.Args, "-test.cpuprofile="+*loadProfile+".nodes")
		}
		sim.Env = append(os.Environ(), "GANGD_LOAD_NOMAD_RPC="+rpc, "GANGD_LOAD_LINK="+b.link+" "+link)
		b.run(sim)
		b.sims = append(b.sims, sim)
	}
	last := *loadNodes - 1
	for first := 0; first < last; first += nodesPerProcess {
		simulateRange(first, last)
	}
	simulateRange(last, *loadNodes)
	b.address = leader // only the leader's metrics count the nodes
	// Registration can take minutes on a busy machine, so only a lack of progress times out.
	for ready := 0; ready < *loadNodes-1; {
		before := ready
		b.await("more nodes are ready", func() bool {
			time.Sleep(500 * time.Millisecond) // faster scrapes would dominate the leader's CPU time
			ready = b.readyNodes()
			return ready > before
		}, b.describeUnreadyNodes)
	}
	b.address = follower
	return b
}

// startNomad starts the server, registers the reference template, and returns the RPC address.
func (b *nomadBench) startNomad() string {
	const binary = "../../.bin/nomad"
	dir := b.t.TempDir()
	web := freeAddress(b.t)
	rpc := freeAddress(b.t)
	port := func(address string) string { return address[strings.LastIndexByte(address, ':')+1:] }
	file := filepath.Join(dir, "nomad.hcl")
	b.must(os.WriteFile(file, fmt.Appendf(nil, nomadServerConfig, dir, port(web), port(rpc), port(freeAddress(b.t)), b.consul.Addr), 0o600))
	// In production, a busy Nomad server takes no CPU time from gangd or from the nodes.
	b.server = exec.Command("nice", "-n", fmt.Sprint(*loadNice+5), binary, "agent", "-config", file)
	b.run(b.server)
	var err error
	b.api, err = nomadapi.NewClient(&nomadapi.Config{Address: "http://" + web})
	b.must(err)
	b.await("Nomad has a leader", func() bool { _, _, err := b.api.Jobs().List(nil); return err == nil })
	if out, err := exec.Command(binary, "job", "run", "-address", b.api.Address(), "../../jobspecs/ddim/ddim.nomad.hcl").CombinedOutput(); err != nil {
		b.t.Fatalf("register the template: %v\n%s", err, out)
	}
	return rpc
}

// profileNomad writes a CPU profile of the server.
func (b *nomadBench) profileNomad(file string, d time.Duration) {
	profile, err := b.api.Agent().CPUProfile(nomadapi.PprofOptions{Seconds: int(d.Seconds())}, nil)
	if err == nil {
		err = os.WriteFile(file, profile, 0o600)
	}
	if err != nil {
		b.t.Errorf("profile Nomad: %v", err)
	}
}

// get returns the status code, or 0 without a valid response.
func (b *loadBench) get(path string, into any) int {
	resp, err := loadClient.Get(b.address + path)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	if json.NewDecoder(resp.Body).Decode(into) != nil {
		return 0
	}
	return resp.StatusCode
}

func (b *nomadBench) submitWithRetries(file string) reply {
	var r reply
	for deadline := time.Now().Add(testTimeout); time.Now().Before(deadline); time.Sleep(200 * time.Millisecond) {
		r = b.submit(b.t.Context(), file)
		if r.status == http.StatusCreated {
			return r
		}
	}
	b.t.Errorf("a submission was still refused after %s: %d %s", testTimeout, r.status, r.message)
	return r
}

func (b *nomadBench) allocations() []*nomadapi.AllocationListStub {
	all, _, err := b.api.Allocations().List(nil)
	if err != nil {
		b.t.Error(err)
	}
	return all
}

// failOver kills the leader, and waits until its successor accepts a submission.
func (b *nomadBench) failOver() (interval, []ganginfo.Status) {
	b.t.Logf("killing the leader: %s", b.resources())
	if *loadProfile != "" {
		b.must(b.first.Process.Signal(syscall.SIGUSR1))
		b.await("the leader has written its profile", func() bool { return len(b.logLines(profileWritten)) > 0 })
		b.t.Log(b.logLines(profileWritten)[0])
	}
	b.firstSilences = metricAt(b.firstAddress, silentHosts)
	b.firstUsage = usageOf(b.first.Process.Pid)
	started := time.Now()
	_ = b.first.Process.Kill()
	_ = b.first.Wait()
	accepted := b.submitWithRetries(timedGang("interactive"))
	b.t.Logf("the new leader's first answer: %v", accepted.phases)
	return interval{started, time.Now()}, accepted.gangs
}

// logLines returns the lines of all processes' logs that contain one of the texts.
func (b *nomadBench) logLines(texts ...string) []string {
	log, err := os.ReadFile(b.log)
	b.must(err)
	return slices.DeleteFunc(strings.Split(string(log), "\n"), func(line string) bool {
		return !slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(line, text) })
	})
}

// checkTerms requires that the only change of leader was the planned one.
func (b *nomadBench) checkTerms() {
	const started, ended = "coordinator: leading:", "coordinator: no longer leading:"
	b.t.Logf("elections:\n%s", strings.Join(b.logLines(started, ended, "released the leader lock", "loaded records", "warm-up timed out", "overloaded", "coordinator: deciding:"), "\n"))
	if terms, lost := len(b.logLines(started)), len(b.logLines(ended)); terms != 2 || lost > 0 {
		b.t.Errorf("%d terms began and %d ended early, want one term for each agent", terms, lost)
	}
}

// checkResults requires that every gang succeeds without spending a retry.
func (b *nomadBench) checkResults(accepted []ganginfo.Status) {
	deadline := time.Now().Add(2*testTimeout + 4**loadRunTime)
	launch := make(map[string]latencies)
	for _, g := range accepted {
		for b.get("/v1/gangs/"+string(g.ID), &g); !g.State.Terminal(); b.get("/v1/gangs/"+string(g.ID), &g) {
			if time.Now().After(deadline) {
				b.t.Fatalf("gang %s is lost or still %s: %s", g.ID, g.State, g.Reason)
			}
			time.Sleep(200 * time.Millisecond)
		}
		if g.State != gang.Succeeded || g.Failures > 0 {
			b.t.Errorf("gang %s is %s after %d failures: %+v", g.ID, g.State, g.Failures, g.Attempts)
		}
		launch[g.Tier] = append(launch[g.Tier], time.Duration(g.Times.Started-g.Times.Decided)*time.Millisecond)
	}
	b.t.Logf("from decision to start: %v", launch)
}

// reportFill logs when nodes got their first allocation.
func (b *nomadBench) reportFill(started time.Time) {
	all := b.allocations()
	first := make(map[string]int64)
	for _, a := range all {
		if first[a.NodeID] == 0 || a.CreateTime < first[a.NodeID] {
			first[a.NodeID] = a.CreateTime
		}
	}
	var filled latencies
	for _, at := range first {
		filled = append(filled, time.Unix(0, at).Sub(started))
	}
	b.t.Logf("%d allocations on %d nodes; time to a node's first: %s", len(all), len(first), filled)
}

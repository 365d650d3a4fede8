package agent

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/consul/sdk/freeport"
	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/consul/consultest"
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

// testTimeout limits the waits that are not measured.
const testTimeout = time.Minute

// loadBench runs one agent as a separate process, with a real Consul. Everything else is simulated.
type loadBench struct {
	t       testing.TB
	consul  *consultest.Server
	cluster *simCluster // nil if the cluster is simulated in a separate process
	address string      // the agent's HTTP URL
	agent   *exec.Cmd
	nodes   *exec.Cmd // the separate process, if there is one
	starts  int
	config  string
	link    string
	nomad   string // the simulated cluster's URL
	log     string
	blobs   string // the blob store's directory
	// gcTraces holds the garbage collection trace of each agent that was started.
	gcTraces []*collectionTrace
}

// TestAgentOfALoadRun is not a test. It is the entry point of the agent process that the load tests start.
func TestAgentOfALoadRun(t *testing.T) {
	path := os.Getenv("GANGD_LOAD_CONFIG")
	nomad := os.Getenv("GANGD_LOAD_NOMAD")
	if path == "" {
		t.Skip("TestLoad runs it")
	}
	cfg, err := config.LoadAgent(path)
	if err != nil {
		t.Fatal(err)
	}
	log := hclog.New(&hclog.LoggerOptions{Name: "gangd", Level: hclog.Info, Output: os.Stdout})
	ctx, stop := signal.NotifyContext(t.Context(), syscall.SIGTERM)
	defer stop()
	go writeProfileOnSignal(log)
	if nomad == "" {
		err = Serve(ctx, cfg, Options{}, log)
	} else {
		avoidDefaultNomad(t, cfg)
		client, openErr := openNomad(cfg, log)
		if openErr != nil {
			t.Fatal(openErr)
		}
		err = serveWith(ctx, cfg, client, simClusterClient{nomad}, Options{}, log)
	}
	if !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// avoidDefaultNomad keeps an agent whose lanes are simulated from contacting a Nomad agent of the host.
func avoidDefaultNomad(t *testing.T, cfg *config.Agent) {
	if cfg.Nomad.Address != "http://127.0.0.1:4646" {
		return
	}
	unavailable := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	t.Cleanup(unavailable.Close)
	cfg.Nomad.Address = unavailable.URL
}

const profileWritten = "profiles written"

// writeProfileOnSignal writes the profiles of an agent that is about to be killed, while its nodes are connected.
func writeProfileOnSignal(log hclog.Logger) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGUSR1)
	<-signals
	pprof.StopCPUProfile()
	runtime.GC() // the heap profile describes the last collection
	var heap bytes.Buffer
	err := pprof.WriteHeapProfile(&heap)
	if err == nil {
		err = os.WriteFile(flag.Lookup("test.memprofile").Value.String(), heap.Bytes(), 0o600)
	}
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	log.Info(profileWritten, "goroutines", runtime.NumGoroutine(), "stacks_mib", memory.StackInuse>>20, "heap_mib", memory.HeapAlloc>>20, "error", err)
}

// TestClusterOfALoadRun is not a test. It is the entry point of the process that simulates the nodes and Nomad.
func TestClusterOfALoadRun(t *testing.T) {
	listen := os.Getenv("GANGD_LOAD_CLUSTER")
	link := os.Getenv("GANGD_LOAD_LINK")
	if listen == "" {
		t.Skip("TestLoad runs it")
	}
	runtime.GOMAXPROCS(1) // extra threads would spin looking for work
	// This process sends nothing during a garbage collection, so the agent would consider all nodes silent.
	debug.SetGCPercent(-1)
	debug.SetMemoryLimit(4 << 30)
	ctx, stop := signal.NotifyContext(t.Context(), syscall.SIGTERM)
	defer stop()
	l, err := net.Listen("tcp", listen)
	if err != nil {
		t.Fatal(err)
	}
	server := http.Server{Handler: startSimCluster(ctx, *loadNodes, videoWork{}, link)}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		t.Error(err)
	}
}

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

// newLoadBench starts Consul and writes the agent's configuration. It starts neither the agent nor the cluster.
func newLoadBench(t testing.TB) *loadBench {
	t.Helper()
	consul, err := consultest.Start("../../.bin")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(consul.Remove)
	dir := t.TempDir()
	b := &loadBench{t: t, consul: consul, config: filepath.Join(dir, "agent.hcl"), log: filepath.Join(dir, "log")}
	b.splitCores()
	http, link := freeAddress(t), freeAddress(t)
	b.address = "http://" + http
	b.link = link
	// A real cluster of this size has a remote blob store. On the disk with Consul's log, the store's writes would
	// dominate the measurement.
	blobs, err := os.MkdirTemp(tmpfsDir(), "gangd-load")
	if err != nil {
		t.Fatal(err)
	}
	b.blobs = blobs
	t.Cleanup(func() { _ = os.RemoveAll(blobs) })
	text := fmt.Sprintf(`name = "load"
http { address = %q }
link { address = %q }
consul { address = "http://%s" }
blob { url = "file://%s" }
limits { queue = %d }
`, http, link, consul.Addr, blobs, 2*(*loadRunning+*loadQueued)+10_000)
	if err := os.WriteFile(b.config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return b
}

// simulateInProcess simulates the cluster in this process, so that a test can manipulate it.
func (b *loadBench) simulateInProcess(count int, work videoWork, otherLinks ...string) {
	b.cluster = startSimCluster(b.t.Context(), count, work, append([]string{b.link}, otherLinks...)...)
	server := httptest.NewServer(b.cluster)
	b.t.Cleanup(func() { server.CloseClientConnections(); server.Close() })
	b.nomad = server.URL
}

// simulateInSubprocess simulates the cluster in a separate process. That process competes with the agent for cores,
// so check simulatorLag before trusting a run.
func (b *loadBench) simulateInSubprocess() {
	address := freeAddress(b.t)
	b.nomad = "http://" + address
	cluster := exec.Command(os.Args[0], "-test.run=^TestClusterOfALoadRun$", "-test.timeout=0", fmt.Sprint("-load.nodes=", *loadNodes))
	cluster.Env = append(os.Environ(), "GANGD_LOAD_CLUSTER="+address, "GANGD_LOAD_LINK="+b.link)
	b.run(cluster)
	b.nodes = cluster
}

// simulatorLag returns the longest delay of the simulated nodes' timers since the previous call.
func (b *loadBench) simulatorLag() string {
	resp, err := http.Get(b.nomad + "/late")
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	late, _ := io.ReadAll(resp.Body)
	return string(late)
}

// tmpfsDir returns a directory in memory, or "" if there is none.
func tmpfsDir() string {
	if info, err := os.Stat("/dev/shm"); err == nil && info.IsDir() {
		return "/dev/shm"
	}
	return ""
}

func freeAddress(t testing.TB) string {
	t.Helper()
	return fmt.Sprint("127.0.0.1:", freeport.GetOne(t))
}

// start starts the agent by running the test binary again.
func (b *loadBench) start() {
	b.t.Helper()
	args := []string{"-test.run=^TestAgentOfALoadRun$", "-test.timeout=0"}
	b.starts++
	if *loadProfile != "" {
		args = append(args, fmt.Sprintf("-test.cpuprofile=%s.%d", *loadProfile, b.starts), fmt.Sprintf("-test.memprofile=%s.memory.%d", *loadProfile, b.starts))
	}
	b.agent = agentCommand(args...)
	b.agent.Env = append(os.Environ(), "GANGD_LOAD_CONFIG="+b.config, "GANGD_LOAD_NOMAD="+b.nomad)
	b.gcTraces = append(b.gcTraces, b.traceCollections(b.agent))
	b.run(b.agent)
}

func (b *loadBench) startReady() {
	b.start()
	b.await("the agent is ready", func() bool { return b.get("/readyz", &struct{}{}) == http.StatusOK })
}

// startFollower starts a second agent, which gets all further requests.
func (b *loadBench) startFollower(link string) {
	text, err := os.ReadFile(b.config)
	b.must(err)
	address := freeAddress(b.t)
	config := strings.NewReplacer(`"load"`, `"second"`, strings.TrimPrefix(b.address, "http://"), address, b.link, link).Replace(string(text))
	b.must(os.WriteFile(b.config, []byte(config), 0o600))
	b.address = "http://" + address
	b.startReady()
}

// run starts a process that writes to the shared log, and is stopped when the test ends.
func (b *loadBench) run(p *exec.Cmd) {
	b.t.Helper()
	log, err := os.OpenFile(b.log, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		b.t.Fatal(err)
	}
	defer log.Close()
	p.Stdout = log
	if p.Stderr == nil {
		p.Stderr = log
	}
	if err := p.Start(); err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(func() {
		b.stop(p)
		if b.t.Failed() {
			text, _ := os.ReadFile(b.log)
			b.t.Logf("the log ends with:\n%s", text[max(0, len(text)-4000):])
		}
	})
}

func (b *loadBench) stop(p *exec.Cmd) {
	if p.ProcessState != nil {
		return
	}
	_ = p.Process.Signal(syscall.SIGTERM) // the process may already have exited
	late := time.AfterFunc(testTimeout, func() { _ = p.Process.Kill() })
	defer late.Stop()
	_ = p.Wait() // the log shows how the process exited
}

func (b *loadBench) await(what string, done func() bool, why ...func() string) {
	b.t.Helper()
	for deadline := time.Now().Add(testTimeout); !done(); {
		if time.Now().After(deadline) {
			for _, w := range why {
				b.t.Log(w())
			}
			b.t.Fatalf("waiting until %s: timed out after %s", what, testTimeout)
		}
		<-time.After(20 * time.Millisecond)
	}
}

// readyNodes returns the number of nodes that accept gangs, not counting the first node, which has scarceModel.
func (b *loadBench) readyNodes() int { return int(b.metric(`kind="usable",model="H100-80GB"}`)) / 8 }

// metric sums the series that contain a text. It is 0 if the agent does not answer.
func (b *loadBench) metric(text string) float64 { return metricAt(b.address, text) }

func metricAt(address, text string) (sum float64) {
	resp, err := http.Get(address + "/metrics")
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		if line := lines.Text(); strings.Contains(line, text) {
			value, _ := strconv.ParseFloat(line[strings.LastIndexByte(line, ' ')+1:], 64)
			sum += value
		}
	}
	return sum
}

// describeUnreadyNodes describes why nodes do not accept gangs, for up to ten nodes.
func (b *loadBench) describeUnreadyNodes() string {
	resp, err := http.Get(b.address + "/v1/cluster")
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	var answer client.Cluster
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil {
		return err.Error()
	}
	var out []string
	for _, n := range answer.Nodes {
		if n.Free < 8 && len(out) < 10 {
			out = append(out, fmt.Sprintf("%s is %s with %d of its %d GPUs free: %s %+v", n.Name, n.State, n.Free, len(n.GPUs), n.Why, n.GPUs[:min(1, len(n.GPUs))]))
		}
	}
	return fmt.Sprintf("%d nodes are known\n%s", len(answer.Nodes), strings.Join(out, "\n"))
}

// listGangs returns the status of all gangs from the agent.
func (b *loadBench) listGangs() []ganginfo.Status {
	var answer struct{ Gangs []ganginfo.Status }
	resp, err := http.Get(b.address + "/v1/gangs")
	if err != nil {
		return nil
	}
	defer resp.Body.Close()
	if json.NewDecoder(resp.Body).Decode(&answer) != nil {
		return nil
	}
	return answer.Gangs
}

// runningGangs returns the number of gangs if all are running. It returns -1 if any gang is in another state, or the
// agent does not respond.
func (b *loadBench) runningGangs() int {
	all := b.listGangs()
	if all == nil || slices.ContainsFunc(all, func(g ganginfo.Status) bool { return g.State != gang.Running }) {
		return -1
	}
	return len(all)
}

// reply is the outcome of one submission.
type reply struct {
	status     int
	took       time.Duration
	retryAfter string // the Retry-After header
	message    string // the error message, if refused
	gangs      []ganginfo.Status
	phases     []string // the Server-Timing headers
}

// loadClient keeps many idle connections, as a client that submits at a high rate would.
var loadClient = http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 1000}}

func (b *loadBench) submit(ctx context.Context, file string) reply {
	started := time.Now()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, b.address+"/v1/gangs", strings.NewReader(file))
	if err != nil {
		return reply{}
	}
	req.Header.Set("Content-Type", "application/hcl")
	resp, err := loadClient.Do(req)
	if err != nil {
		return reply{took: time.Since(started)}
	}
	defer resp.Body.Close()
	var answer struct {
		Gangs []ganginfo.Status
		client.ErrorBody
	}
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil {
		return reply{took: time.Since(started)}
	}
	return reply{resp.StatusCode, time.Since(started), resp.Header.Get("Retry-After"), answer.Error.Message, answer.Gangs, resp.Header.Values("Server-Timing")}
}

// submitMany submits n copies of a gang, retrying until all are accepted.
func (b *loadBench) submitMany(n int, gangHCL string) {
	b.t.Helper()
	for left := n; left > 0; left -= min(left, gangs.MaxSpecs) {
		file := strings.Repeat(gangHCL+"\n", min(left, gangs.MaxSpecs))
		b.await("gangs are accepted", func() bool {
			r := b.submit(b.t.Context(), file)
			if r.status != http.StatusCreated && r.retryAfter == "" {
				b.t.Fatalf("a submission got status %d without Retry-After", r.status)
			}
			return r.status == http.StatusCreated
		})
	}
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

// callAtRate calls f rate times per second, for the duration of a load run. It returns once all calls have returned.
func callAtRate(rate int, f func()) {
	var inFlight sync.WaitGroup
	// A ticker would drop ticks on a busy machine, and so lower the rate.
	until := time.Now().Add(*loadFor)
	for due := time.Now(); due.Before(until); due = due.Add(time.Second / time.Duration(rate)) {
		time.Sleep(time.Until(due))
		inFlight.Go(f)
	}
	inFlight.Wait()
}

// warnings returns the last warnings and errors in the agent's log, or "" if there are none.
func (b *loadBench) warnings() string {
	text, _ := os.ReadFile(b.log)
	all := slices.DeleteFunc(strings.Split(string(text), "\n"), func(line string) bool {
		return !strings.Contains(line, "[WARN]") && !strings.Contains(line, "[ERROR]")
	})
	if len(all) == 0 {
		return ""
	}
	return fmt.Sprintf("\n  of %d warnings the last:\n%s", len(all), strings.Join(all[max(0, len(all)-5):], "\n"))
}

// describeMemory describes the current memory use of the agent and of Consul.
func (b *loadBench) describeMemory() string {
	return fmt.Sprintf("gangd has %d MiB, Consul %d MiB", residentMiB(b.agent.Process.Pid), residentMiB(b.consul.Pid()))
}

// residentMiB returns the resident memory of a process.
func residentMiB(pid int) int {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(text), "VmRSS:")
	fields := strings.Fields(rest)
	if len(fields) == 0 {
		return 0
	}
	kib, _ := strconv.Atoi(fields[0])
	return kib >> 10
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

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

	consulapi "github.com/hashicorp/consul/api"
	"github.com/hashicorp/consul/sdk/freeport"
	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/consul/consultest"
)

// A load run is `go test ./internal/agent -run TestLoad -v -timeout 1h -load.nodes=2000
// -load.running=1000 -load.rates=14,140 -load.for=10m`; by default it is a small one.
var (
	loadNodes   = flag.Int("load.nodes", 40, "machines with 8 GPUs on the link")
	loadRunning = flag.Int("load.running", 10, "gangs that run all the time, step and save")
	loadQueued  = flag.Int("load.queued", 100, "gangs that wait all the time")
	loadRates   = flag.String("load.rates", "14", "submissions a second, one run after another")
	loadFor     = flag.Duration("load.for", 3*time.Second, "how long submissions come at each rate")
	loadProfile = flag.String("load.profile", "", "write profiles of the agent's CPU time to `FILE`.1 and of its memory to FILE.memory.1; FILE.2 and so on are those after its start with all in Consul")
	loadFlood   = flag.Int("load.flood", 300, "clients that submit as fast as they can, at the end")
)

// patience bounds what is not measured.
const patience = time.Minute

// loadBench is one agent, a process of its own, with a real Consul and everything
// else simulated.
type loadBench struct {
	t       testing.TB
	consul  *consultest.Server
	yard    *yard  // nil where the cluster is a process of its own
	address string // of the agent's HTTP
	agent   *exec.Cmd
	starts  int
	config  string
	link    string
	nomad   string // the yard's address
	log     string
	blobs   string // the store's directory
	// collections has the garbage collections of each agent that was started.
	collections []*collectionTrace
}

// TestAgentOfALoadRun is the agent, and nothing else.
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
		err = serveWith(ctx, cfg, client, remoteYard{nomad}, Options{}, log)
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

const profileWritten = "CPU profile written"

// writeProfileOnSignal completes the CPU profile of an agent that is about to be killed.
func writeProfileOnSignal(log hclog.Logger) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGUSR1)
	<-signals
	pprof.StopCPUProfile()
	log.Info(profileWritten)
}

// TestClusterOfALoadRun is the simulated machines and what stands in for Nomad, and nothing else.
func TestClusterOfALoadRun(t *testing.T) {
	listen := os.Getenv("GANGD_LOAD_YARD")
	link := os.Getenv("GANGD_LOAD_LINK")
	if listen == "" {
		t.Skip("TestLoad runs it")
	}
	runtime.GOMAXPROCS(1) // its threads would keep looking for work
	// While it collects garbage it says nothing, and the agent would take all machines for silent.
	debug.SetGCPercent(-1)
	debug.SetMemoryLimit(4 << 30)
	ctx, stop := signal.NotifyContext(t.Context(), syscall.SIGTERM)
	defer stop()
	l, err := net.Listen("tcp", listen)
	if err != nil {
		t.Fatal(err)
	}
	server := http.Server{Handler: simulateAll(ctx, *loadNodes, videoWork{}, link)}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		t.Error(err)
	}
}

func TestLoad(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a real Consul")
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // who measures leaves the cores to the others
	b := newLoadBench(t)
	b.simulateApart()
	b.start()
	began := time.Now()
	b.await("all nodes are ready", func() bool { return b.ready() == *loadNodes-1 }, b.unready)
	t.Logf("%d nodes were ready after %s; %s", *loadNodes, time.Since(began).Round(time.Millisecond), b.memory())
	b.submitMany(*loadRunning, `gang "always" {
  template = "sim"
  gpus = 8
  gpu = "H100-80GB"
  estimate = "10h"
  checkpoint {}
  params = { steps = 100000, step_ms = 2000 }
}`)
	began = time.Now()
	b.submitMany(*loadQueued, `gang "waiting" {
  template = "sim"
  gpus = 8
  gpu = "`+scarce+`"
  params = { steps = 100000, step_ms = 10000 }
}`)
	t.Logf("%d gangs that wait were accepted in %s; %s", *loadQueued, time.Since(began).Round(time.Millisecond), b.memory())
	b.await("all nodes are heard after that", func() bool { return b.ready() == *loadNodes-1 }, b.unready)
	closeConsoles := b.openConsoles()
	for _, text := range strings.Split(*loadRates, ",") {
		rate, err := strconv.Atoi(text)
		if err != nil {
			t.Fatal(err)
		}
		b.atRate(rate)
	}
	closeConsoles()
	accepted := b.flood()
	b.coldStart()
	b.awaitState(accepted, func(gang.State) bool { return true })
}

// newLoadBench has no cluster yet.
func newLoadBench(t testing.TB) *loadBench {
	t.Helper()
	consul, err := consultest.Start("../../.bin")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(consul.Remove)
	dir := t.TempDir()
	b := &loadBench{t: t, consul: consul, config: filepath.Join(dir, "agent.hcl"), log: filepath.Join(dir, "log")}
	http, link := freeAddress(t), freeAddress(t)
	b.address = "http://" + http
	b.link = link
	// A cluster of this size has a store elsewhere: on the disk of Consul's log its writes would
	// be what is measured.
	blobs, err := os.MkdirTemp(memoryDisk(), "gangd-load")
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

// simulateHere has this process simulate the cluster, so that a test can do things to it.
func (b *loadBench) simulateHere(count int, work videoWork, otherLinks ...string) {
	b.yard = simulateAll(b.t.Context(), count, work, append([]string{b.link}, otherLinks...)...)
	server := httptest.NewServer(b.yard)
	b.t.Cleanup(func() { server.CloseClientConnections(); server.Close() })
	b.nomad = server.URL
}

// simulateApart has a process of its own simulate the cluster. It competes with the agent for
// cores, so check lateness before trusting a run.
func (b *loadBench) simulateApart() {
	address := freeAddress(b.t)
	b.nomad = "http://" + address
	cluster := exec.Command(os.Args[0], "-test.run=^TestClusterOfALoadRun$", "-test.timeout=0", fmt.Sprint("-load.nodes=", *loadNodes))
	cluster.Env = append(os.Environ(), "GANGD_LOAD_YARD="+address, "GANGD_LOAD_LINK="+b.link)
	b.run(cluster)
}

// lateness is by how much the simulated machines spoke late at most, since this was last asked.
func (b *loadBench) lateness() string {
	resp, err := http.Get(b.nomad + "/late")
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	late, _ := io.ReadAll(resp.Body)
	return string(late)
}

// memoryDisk is a folder without a disk, or none.
func memoryDisk() string {
	if info, err := os.Stat("/dev/shm"); err == nil && info.IsDir() {
		return "/dev/shm"
	}
	return ""
}

func freeAddress(t testing.TB) string {
	t.Helper()
	return fmt.Sprint("127.0.0.1:", freeport.GetOne(t))
}

// start starts the agent, which is this program again.
func (b *loadBench) start() {
	b.t.Helper()
	args := []string{"-test.run=^TestAgentOfALoadRun$", "-test.timeout=0"}
	b.starts++
	if *loadProfile != "" {
		args = append(args, fmt.Sprintf("-test.cpuprofile=%s.%d", *loadProfile, b.starts), fmt.Sprintf("-test.memprofile=%s.memory.%d", *loadProfile, b.starts))
	}
	b.agent = exec.Command(os.Args[0], args...)
	b.agent.Env = append(os.Environ(), "GANGD_LOAD_CONFIG="+b.config, "GANGD_LOAD_NOMAD="+b.nomad)
	b.collections = append(b.collections, b.traceCollections(b.agent))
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

// run starts a process that ends with the test, and writes into the log.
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
		b.end(p)
		if b.t.Failed() {
			text, _ := os.ReadFile(b.log)
			b.t.Logf("the log ends with:\n%s", text[max(0, len(text)-4000):])
		}
	})
}

func (b *loadBench) end(p *exec.Cmd) {
	if p.ProcessState != nil {
		return
	}
	_ = p.Process.Signal(syscall.SIGTERM) // it may have ended
	late := time.AfterFunc(patience, func() { _ = p.Process.Kill() })
	defer late.Stop()
	_ = p.Wait() // how it ended is in its log
}

func (b *loadBench) await(what string, done func() bool, why ...func() string) {
	b.t.Helper()
	for deadline := time.Now().Add(patience); !done(); {
		if time.Now().After(deadline) {
			for _, w := range why {
				b.t.Log(w())
			}
			b.t.Fatalf("%s: not within %s", what, patience)
		}
		<-time.After(20 * time.Millisecond)
	}
}

// ready is how many nodes take gangs, beside the first.
func (b *loadBench) ready() int { return int(b.metric(`kind="usable",model="H100-80GB"}`)) / 8 }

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

// unready says what keeps the first nodes from taking gangs.
func (b *loadBench) unready() string {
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

// list is all gangs, as the agent has them.
func (b *loadBench) list() []gang.Status {
	var answer struct{ Gangs []gang.Status }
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

// running is how many gangs run; -1 where others are there, or the agent cannot tell.
func (b *loadBench) running() int {
	all := b.list()
	if all == nil || slices.ContainsFunc(all, func(g gang.Status) bool { return g.State != gang.Running }) {
		return -1
	}
	return len(all)
}

// reply is what became of one submission.
type reply struct {
	status int
	took   time.Duration
	again  string // Retry-After
	why    string // it is refused
	gangs  []gang.Status
	phases []string // Server-Timing
}

// loadClient is who submits a lot: it keeps its connections.
var loadClient = http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 1000}}

func (b *loadBench) submit(ctx context.Context, file string) reply {
	began := time.Now()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, b.address+"/v1/gangs", strings.NewReader(file))
	if err != nil {
		return reply{}
	}
	req.Header.Set("Content-Type", "application/hcl")
	resp, err := loadClient.Do(req)
	if err != nil {
		return reply{took: time.Since(began)}
	}
	defer resp.Body.Close()
	var answer struct {
		Gangs []gang.Status
		client.ErrorBody
	}
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil {
		return reply{took: time.Since(began)}
	}
	return reply{resp.StatusCode, time.Since(began), resp.Header.Get("Retry-After"), answer.Error.Message, answer.Gangs, resp.Header.Values("Server-Timing")}
}

// submitMany has n gangs accepted, however often it is told to come again.
func (b *loadBench) submitMany(n int, one string) {
	b.t.Helper()
	for left := n; left > 0; left -= min(left, gangs.MaxSpecs) {
		file := strings.Repeat(one+"\n", min(left, gangs.MaxSpecs))
		b.await("gangs are accepted", func() bool {
			r := b.submit(b.t.Context(), file)
			if r.status != http.StatusCreated && r.again == "" {
				b.t.Fatalf("a submission is answered with %d", r.status)
			}
			return r.status == http.StatusCreated
		})
	}
}

// fleeting is a gang that finds room at once.
const fleeting = `gang "short" {
  template = "sim"
  gpus = 8
  gpu = "H100-80GB"
  estimate = "2s"
  params = { steps = 2, step_ms = 500 }
}`

// atRate submits at an even rate, whatever becomes of it, beside raw writes to Consul.
func (b *loadBench) atRate(rate int) {
	b.t.Helper()
	var mu sync.Mutex
	var acknowledged, decided times
	var accepted []gang.Status
	refused := make(map[int]int)
	silent := 0 // refusals that do not say when to come again
	b.lateness()
	raw := b.writeRaw(*loadFor)
	evenly(rate, func() {
		r := b.submit(b.t.Context(), fleeting)
		mu.Lock()
		defer mu.Unlock()
		if r.status != http.StatusCreated {
			refused[r.status]++
			if r.again == "" {
				silent++
			}
			return
		}
		acknowledged = append(acknowledged, r.took)
		accepted = append(accepted, r.gangs...)
		if r.gangs[0].State == gang.Launching { // the answer comes after that is written
			decided = append(decided, r.took)
		}
	})
	writes := <-raw
	b.t.Logf("%d/s: %d acknowledged, %d of them with GPUs, refused %v\n  raw Consul write %s\n  acknowledged     %s%s\n  decided          %s%s\n  %s; the simulated machines spoke up to %s late%s", rate, len(acknowledged), len(decided), refused,
		writes, acknowledged, acknowledged.ratio(writes), decided, decided.ratio(writes), b.memory(), b.lateness(), b.warnings())
	if silent > 0 || len(acknowledged) == 0 {
		b.t.Errorf("at %d/s %d submissions were refused for good", rate, silent)
	}
	b.checkRefusals(refused, rate > specifiedRate)
	b.awaitState(accepted, gang.State.Terminal)
}

// evenly calls f so often a second, for as long as a load run lasts, and returns once all calls have.
func evenly(rate int, f func()) {
	var under sync.WaitGroup
	// A ticker would drop ticks on a busy machine, and so lower the rate.
	until := time.Now().Add(*loadFor)
	for due := time.Now(); due.Before(until); due = due.Add(time.Second / time.Duration(rate)) {
		time.Sleep(time.Until(due))
		under.Go(f)
	}
	under.Wait()
}

// writeRaw writes records of the usual size to Consul, ten a second.
func (b *loadBench) writeRaw(for_ time.Duration) <-chan times {
	out := make(chan times, 1)
	client, err := consulapi.NewClient(&consulapi.Config{Address: b.consul.Addr})
	if err != nil {
		b.t.Fatal(err)
	}
	go func() {
		var took times
		each := make(chan time.Duration, 100)
		under := 0
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for until := time.Now().Add(for_); time.Now().Before(until) || under > 0; {
			select {
			case now := <-tick.C: // whatever became of those before, as with submissions
				if under < cap(each) && now.Before(until) {
					under++
					go func() {
						began := time.Now()
						_, err := client.KV().Put(&consulapi.KVPair{Key: "raw", Value: bytes.Repeat([]byte("x"), 300)}, nil)
						if err != nil {
							b.t.Log("a raw write failed:", err)
						}
						each <- time.Since(began)
					}()
				}
			case t := <-each:
				under--
				took = append(took, t)
			}
		}
		out <- took
	}()
	return out
}

// times are of one kind of thing.
type times []time.Duration

func (t times) at(share float64) time.Duration {
	if len(t) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(t))
	return sorted[int(share*float64(len(sorted)-1))]
}

func (t times) String() string {
	round := func(d time.Duration) time.Duration { return d.Round(100 * time.Microsecond) }
	return fmt.Sprintf("p50 %s, p99 %s, max %s", round(t.at(0.5)), round(t.at(0.99)), round(t.at(1)))
}

func (t times) ratio(raw times) string {
	if raw.at(0.5) == 0 {
		return ""
	}
	of := func(share float64) float64 { return float64(t.at(share)) / float64(raw.at(share)) }
	return fmt.Sprintf(" (%.1f, %.1f, %.1f raw writes)", of(0.5), of(0.99), of(1))
}

// warnings are the last ones of the agent, and nothing where it had none.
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

// memory is what the agent and Consul hold now.
func (b *loadBench) memory() string {
	return fmt.Sprintf("gangd has %d MiB, Consul %d MiB", resident(b.agent.Process.Pid), resident(b.consul.Pid()))
}

// resident is the memory of a process, in MiB.
func resident(pid int) int {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(text), "VmRSS:")
	fields := strings.Fields(rest)
	if len(fields) == 0 {
		return 0
	}
	kib, _ := strconv.Atoi(fields[0])
	return kib >> 10
}

// flood has more clients submit than the agent can serve: it says so, and serves on.
func (b *loadBench) flood() (accepted []gang.Status) {
	b.t.Helper()
	var mu sync.Mutex
	statuses := make(map[int]int)
	reasons := make(map[string]int)
	silent := 0
	ctx, cancel := context.WithTimeout(b.t.Context(), 3*time.Second)
	defer cancel()
	var clients sync.WaitGroup
	for range *loadFlood {
		clients.Go(func() {
			for ctx.Err() == nil {
				r := b.submit(b.t.Context(), strings.Repeat(fleeting+"\n", 10))
				mu.Lock()
				statuses[r.status]++
				reasons[r.why]++
				accepted = append(accepted, r.gangs...)
				if r.status != http.StatusCreated && r.again == "" {
					silent++
				}
				mu.Unlock()
			}
		})
	}
	clients.Wait()
	b.t.Logf("%d clients at once were answered %v; %s%s", *loadFlood, statuses, b.memory(), b.warnings())
	delete(reasons, "")
	for why, n := range reasons {
		b.t.Logf("  %d were told: %s", n, why)
	}
	if silent > 0 {
		b.t.Errorf("%d refusals do not say when to come again", silent)
	}
	b.checkRefusals(statuses, true)
	b.await("it takes gangs as before", func() bool {
		r := b.submit(b.t.Context(), fleeting)
		return r.status == http.StatusCreated && r.took < time.Second
	})
	return accepted
}

// coldStart ends the agent, the only one, and starts it with all that is in Consul.
func (b *loadBench) coldStart() {
	b.t.Helper()
	b.end(b.agent)
	began := time.Now()
	b.start()
	b.await("the next agent decides", func() bool { return b.submit(b.t.Context(), fleeting).status == http.StatusCreated })
	b.t.Logf("with %d gangs queued an agent that starts has accepted one after %s; %s", *loadQueued, time.Since(began).Round(time.Millisecond), b.memory())
}

package e2e

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/sim/soak"
)

var (
	chaosFor     = flag.Duration("chaos", 0, "how long TestChaos injects faults under load; 0 injects each fault once")
	chaosEvery   = flag.Duration("chaos-every", 4*time.Second, "the time between two faults")
	chaosServers = flag.Int("chaos-servers", 3, "the number of Nomad servers in TestChaos: 1 or 3")
)

const (
	chaosAgents  = 3
	chaosClients = 4
	// submitEvery is the interval between submissions.
	submitEvery = 700 * time.Millisecond
	// drainTimeout limits how long a gang may take to end after the last fault.
	drainTimeout = 4 * time.Minute
)

// chaos is a cluster under load whose components are killed, paused and restarted.
type chaos struct {
	*testCluster
	random    *rand.Rand
	proxies   []*linkProxy // one for each agent's link
	workloads []chaosWorkload

	duration time.Duration
	servers  int // the number of Nomad servers
	// faults lists all faults, and remainingFaults those that have yet to occur in this round. Each fault occurs once
	// before any repeats.
	faults, remainingFaults []chaosFault

	live, acknowledged, unanswered, ended atomic.Int64
	goroutines                            sync.WaitGroup
	mu                                    sync.Mutex
	attempts                              map[int]int // maps a number of attempts to the number of gangs that needed that many
	failures                              int         // attempts that were lost to a fault
}

// chaosWorkload is a gang file, with the hash of its undisturbed video.
type chaosWorkload struct{ file, sha256 string }

// newChaos renders each workload once without faults, and returns a chaos that is ready to run.
func newChaos(c *testCluster, proxies []*linkProxy) *chaos {
	ch := &chaos{testCluster: c, proxies: proxies, random: rand.New(rand.NewPCG(soak.Seed(c.t), 0)), attempts: make(map[int]int)}
	ch.duration = *chaosFor
	ch.servers = *chaosServers
	ch.faults = append(slices.Clone(chaosFaults), chaosFault{"a spot node got a termination notice", injectSpotNotice})
	ch.renderWorkloads()
	return ch
}

// testGangsSurviveChaos submits gangs continuously while, every few seconds, a component of the cluster is killed,
// paused, restarted or partitioned. Each accepted gang must succeed exactly once, with the same video as an
// undisturbed run, and leave nothing behind.
func testGangsSurviveChaos(t *testing.T, c *testCluster, proxies []*linkProxy) {
	ch := newChaos(c, proxies)
	ch.runAndVerify()
	if ch.failures == 0 {
		t.Error("no fault hit a running gang")
	}
}

func (ch *chaos) runAndVerify() {
	seen := new(lanesSeen)
	before := ch.countLeftovers(seen)
	var injected map[string]int
	ch.underLoad(func() { injected = ch.disturbFor(ch.duration) })
	for _, what := range slices.Sorted(maps.Keys(injected)) {
		ch.t.Logf("%5d times %s", injected[what], what)
		// A process that is killed during a write leaves a partial object, which is deleted only a day later.
		before["half written objects"] += injected[what]
	}
	ch.awaitIdle(2 * waitTimeout)
	ch.requireChargedOnce()
	ch.awaitNoLeftovers(before, seen, 2*waitTimeout)
}

// underLoad submits gangs while do runs, and waits until all have ended.
func (ch *chaos) underLoad(do func()) {
	ch.t.Helper()
	began := time.Now()
	stop := make(chan struct{})
	random := rand.New(rand.NewPCG(ch.random.Uint64(), 1)) // the submitter needs its own source, because a rand.Rand is not safe for concurrent use
	ch.goroutines.Go(func() { ch.submitUntil(stop, random) })
	ch.goroutines.Go(func() { ch.collectGarbageUntil(stop) })
	func() {
		defer ch.goroutines.Wait() // also after a fatal error, because the goroutines report to the test
		defer close(stop)
		do()
	}()
	lasted := time.Since(began)
	ch.t.Logf("%d gangs were accepted and %d ended in %s, %.2f a second; %d submissions failed or were not acknowledged", ch.acknowledged.Load(), ch.ended.Load(),
		lasted.Round(time.Second), float64(ch.ended.Load())/lasted.Seconds(), ch.unanswered.Load())
	ch.t.Logf("gangs by number of attempts: %v; %d attempts were lost to a fault", ch.attempts, ch.failures)
}

// renderWorkloads renders each workload once. One frame per rank needs little CPU, which suits a test of many gangs'
// lifecycles.
func (ch *chaos) renderWorkloads() {
	for i, size := range scaled([][2]int{{1, 1}, {2, 1}, {4, 2}}, [][2]int{{1, 1}, {2, 2}, {4, 4}, {8, 8}, {8, 4}, {16, 8}}) {
		tier := fmt.Sprintf("tier = %q", []string{"interactive", "production", "background"}[i%3])
		file := gangFile("chaos", shape(size[0], size[1], tier, `estimate = "5s"`, "infra_retries = 100", "checkpoint {}"),
			fmt.Sprintf("width = 64\nheight = 64\nclips = 2\nframes = %d\nseed = %d\nsteps = %d\nstep_ms = %d\n", max(2, size[0]), i, 4+4*i, scaled(300, 20*i)))
		s := ch.awaitState(ch.acceptedID(ch.post("/v1/gangs", file)), waitTimeout, gang.Succeeded)
		ch.workloads = append(ch.workloads, chaosWorkload{file, s.Artifact.SHA256})
	}
}

// submitUntil submits gangs at a steady rate to random agents until stop is closed, and follows each to its end.
func (ch *chaos) submitUntil(stop <-chan struct{}, random *rand.Rand) {
	pace := time.NewTicker(submitEvery)
	defer pace.Stop()
	for {
		select {
		case <-stop:
			return
		case <-pace.C:
		}
		if ch.live.Load() >= scaled[int64](4, 40) {
			continue
		}
		n := len(ch.workloads)
		// The minimum of three draws favors small gangs.
		workload := ch.workloads[min(random.IntN(n), random.IntN(n), random.IntN(n))]
		agent := random.IntN(chaosAgents)
		ch.live.Add(1)
		ch.goroutines.Go(func() {
			defer ch.live.Add(-1)
			ch.submitAndVerify(workload, agent)
		})
	}
}

// collectGarbageUntil runs Nomad's garbage collection periodically. Nomad would otherwise keep finished jobs for
// minutes, and evaluate them all again whenever a node returns, which happens often here.
func (ch *chaos) collectGarbageUntil(stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		case <-time.After(30 * time.Second):
			_ = ch.nomad.System().GarbageCollect() // the server may be down; the next round retries
		}
	}
}

// submitAndVerify submits a gang. If the submission is acknowledged, the gang must end as it would have without faults.
func (ch *chaos) submitAndVerify(workload chaosWorkload, agent int) {
	code, body, err := ch.request(agent, http.MethodPost, "/v1/gangs", workload.file)
	if err != nil || code >= 500 || code == http.StatusTooManyRequests {
		ch.unanswered.Add(1)
		return
	}
	var out client.Gangs
	if err := json.Unmarshal(body, &out); err != nil || code != http.StatusCreated || len(out.Gangs) != 1 {
		ch.t.Errorf("the submission returned %d, want 201 and one gang: %s", code, body)
		return
	}
	ch.acknowledged.Add(1)
	s := ch.follow(gang.ID(out.Gangs[0].ID), agent)
	if s.State != gang.Succeeded || s.Artifact == nil || s.Artifact.SHA256 != workload.sha256 {
		ch.t.Errorf("%s is %s at attempt %d, with %+v; want success with the video %s: %s%s", gang.ID(out.Gangs[0].ID), s.State, s.Attempt, s.Artifact, workload.sha256, s.Why, s.Reason)
		return
	}
	ch.ended.Add(1)
	ch.mu.Lock()
	defer ch.mu.Unlock()
	ch.attempts[s.Attempt]++
	ch.failures += s.Failures
}

// follow polls the agents in turn until a gang has ended. An agent may be briefly unavailable, but must never lose the gang.
func (ch *chaos) follow(id gang.ID, agent int) (s ganginfo.Status) {
	for deadline := time.Now().Add(ch.duration + drainTimeout); time.Now().Before(deadline); agent = (agent + 1) % chaosAgents {
		time.Sleep(time.Second)
		code, body, err := ch.request(agent, http.MethodGet, "/v1/gangs/"+string(id), "")
		if err != nil || code >= 500 {
			continue
		}
		if code != http.StatusOK {
			ch.t.Errorf("%s was accepted, but gangd-%d returns status %d: %s", id, agent, code, body)
			return s
		}
		s = ganginfo.Status{}
		if err := json.Unmarshal(body, &s); err != nil {
			ch.t.Errorf("%s: %v", id, err)
			return s
		}
		if s.State.Terminal() {
			return s
		}
	}
	return s
}

// request sends a request to one agent, which may be down.
func (ch *chaos) request(agent int, method, path, body string) (code int, response []byte, err error) {
	request, err := http.NewRequest(method, fmt.Sprintf("%s%s", ch.addressOf(agent), path), strings.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	request.Header.Set("Content-Type", "application/hcl")
	resp, err := ch.client.Do(request)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	response, err = io.ReadAll(io.LimitReader(resp.Body, 16<<20))
	return resp.StatusCode, response, err
}

// chaosFault is a fault that lasts from inject until its repair function is called.
type chaosFault struct {
	name   string
	inject func(*chaos) (repair func())
}

var chaosFaults = []chaosFault{
	{"a gangd agent was killed", killFault("gangd", chaosAgents)},
	{"a gangd agent was frozen", freezeFault("gangd", chaosAgents)},
	{"a gangd agent was restarted", func(ch *chaos) func() {
		name := fmt.Sprint("gangd-", ch.random.IntN(chaosAgents))
		ch.controlAgent("stop", name)
		return func() { ch.controlAgent("start", name) }
	}},
	{"a gangd agent was cut off from all nodes", func(ch *chaos) func() {
		w := ch.proxies[ch.random.IntN(chaosAgents)]
		w.cut()
		return w.heal
	}},
	{"a Nomad server was killed", func(ch *chaos) func() { return killFault("server", ch.servers)(ch) }},
	{"a Nomad server was frozen", func(ch *chaos) func() { return freezeFault("server", ch.servers)(ch) }},
	{"a Nomad client was killed", killFault("client", chaosClients)},
	{"Consul was killed", func(ch *chaos) func() {
		ch.controlAgent("kill", "consul")
		return func() { ch.controlAgent("start", "consul") }
	}},
	{"a whole node died", func(ch *chaos) func() {
		name := ch.awaitRunningGang().Lanes[0].NodeName
		ch.killNode(name)
		return func() { ch.controlAgent("start", name) }
	}},
	{"a driver plugin was killed", func(ch *chaos) func() {
		return ch.killOne(ch.drivers(fmt.Sprint("client-", ch.random.IntN(chaosClients))))
	}},
	{"a keeper was killed", func(ch *chaos) func() { return ch.killOne(ch.keepersOf(ch.awaitRunningGang())) }},
	{"a rank was killed", func(ch *chaos) func() { return ch.killOne(ch.ranks(ch.awaitRunningGang())) }},
	{"a GPU failed", func(ch *chaos) func() {
		node := ch.awaitRunningGang().Lanes[0].NodeName
		ch.appendGPUFault(node, fmt.Sprint("xid 79 gpu ", ch.random.IntN(8)))
		return func() { ch.appendGPUFault(node, "recover all") }
	}},
}

// awaitRunningGang waits for a gang to run, so that a fault has a victim.
func (ch *chaos) awaitRunningGang() (s ganginfo.Status) {
	ch.eventually(2*waitTimeout, "a gang runs", func() string {
		var running struct{ Gangs []ganginfo.Status }
		if err := ch.get("/v1/gangs?state=running", &running); len(running.Gangs) == 0 {
			return fmt.Sprint("no gang is running: ", err)
		}
		s = ch.status(running.Gangs[0].ID)
		return missingUnless(s.State == gang.Running, "%s is already %s", s.ID, s.State)
	})
	return s
}

func (ch *chaos) keepersOf(s ganginfo.Status) []process {
	ranks := ch.ranks(s)
	return slices.DeleteFunc(ch.keepers(), func(keeper process) bool {
		return !slices.ContainsFunc(ranks, func(rank process) bool { return rank.parent == keeper.pid })
	})
}

// injectSpotNotice sends a termination notice to a spot node, which then keeps running.
func injectSpotNotice(ch *chaos) func() {
	notice := filepath.Join(ch.dir, fmt.Sprint("client-", ch.random.IntN(chaosClients)), "spot")
	must(ch.t, os.WriteFile(notice, []byte("30s the price rose\n"), 0o644))
	return func() { must(ch.t, os.Remove(notice)) }
}

func killFault(kind string, count int) func(*chaos) func() {
	return func(ch *chaos) func() {
		name := fmt.Sprintf("%s-%d", kind, ch.random.IntN(count))
		ch.controlAgent("kill", name)
		return func() { ch.controlAgent("start", name) }
	}
}

func freezeFault(kind string, count int) func(*chaos) func() {
	return func(ch *chaos) func() {
		pid, err := strconv.Atoi(ch.controlAgent("pid", fmt.Sprintf("%s-%d", kind, ch.random.IntN(count))))
		must(ch.t, err)
		must(ch.t, syscall.Kill(pid, syscall.SIGSTOP))
		return func() { must(ch.t, syscall.Kill(pid, syscall.SIGCONT)) }
	}
}

// killOne kills a random one of the processes, if there are any. The returned repair function does nothing.
func (ch *chaos) killOne(ps []process) func() {
	// Draw a number even if there are no processes, so that the seed alone determines the later faults.
	if n := ch.random.Int(); len(ps) > 0 {
		_ = syscall.Kill(ps[n%len(ps)].pid, syscall.SIGKILL) // the process may have exited already
	}
	return func() {}
}

// disturbFor injects one fault after another, each for a random part of the interval, and counts them by name. It
// continues for d, and until each fault has occurred once.
func (ch *chaos) disturbFor(d time.Duration) map[string]int {
	injected := make(map[string]int)
	for until := time.Now().Add(d); len(injected) < len(ch.faults) || time.Now().Before(until); {
		if len(ch.remainingFaults) == 0 {
			ch.remainingFaults = slices.Clone(ch.faults)
			ch.random.Shuffle(len(ch.remainingFaults), func(i, j int) {
				ch.remainingFaults[i], ch.remainingFaults[j] = ch.remainingFaults[j], ch.remainingFaults[i]
			})
		}
		fault := ch.remainingFaults[0]
		next := time.Now().Add(*chaosEvery)
		ch.remainingFaults = ch.remainingFaults[1:]
		injected[fault.name]++
		repair := fault.inject(ch)
		time.Sleep(time.Duration(ch.random.Int64N(int64(*chaosEvery) * 2 / 3)))
		repair()
		time.Sleep(time.Until(next))
	}
	return injected
}

// requireChargedOnce checks that the accounts hold exactly what the gangs were charged, including archived gangs.
func (ch *chaos) requireChargedOnce() {
	ch.t.Helper()
	charged := make(map[string]int64) // GPU milliseconds, keyed by gang ID
	pairs, _, err := ch.consul().KV().List("gangd/gangs/", nil)
	must(ch.t, err)
	for _, p := range pairs {
		charged[strings.TrimPrefix(p.Key, "gangd/gangs/")] = gpuMillis(ch.t, p.Value)
	}
	bucket := ch.bucket()
	archived := ch.objectKeys("ended")
	defer bucket.Close()
	for _, name := range archived {
		text, err := bucket.ReadAll(ch.t.Context(), name)
		must(ch.t, err)
		charged[strings.TrimSuffix(filepath.Base(name), ".json")] = gpuMillis(ch.t, text)
	}
	var gangs, accounts int64
	for _, ms := range charged {
		gangs += ms
	}
	pairs, _, err = ch.consul().KV().List("gangd/ledger/", nil)
	must(ch.t, err)
	for _, p := range pairs {
		accounts += gpuMillis(ch.t, p.Value)
	}
	if gangs != accounts || gangs == 0 {
		ch.t.Errorf("%d gangs were charged %d GPU-ms, but the accounts hold %d; want equal, nonzero totals", len(charged), gangs, accounts)
	}
	ch.awaitUsageMatchesLedger()
	ch.t.Logf("%d gangs, %d of them in the archive, were charged %.0f GPU-s", len(charged), len(archived), float64(accounts)/1000)
}

// gpuMillis returns the GPU time in the record of a gang or an account.
func gpuMillis(t testing.TB, record []byte) int64 {
	t.Helper()
	var charged struct {
		GPUMillis int64 `json:"gpu_ms"`
	}
	must(t, json.Unmarshal(record, &charged))
	return charged.GPUMillis
}

// proxyAgentLinks starts a proxy for each agent's link, and returns them with the value of agent_link_addresses.
func proxyAgentLinks(t *testing.T, base int) ([]*linkProxy, string) {
	var proxies []*linkProxy
	links := make(map[string]string)
	for i := range chaosAgents {
		proxies = append(proxies, startLinkProxy(t, fmt.Sprint("127.0.0.1:", base+151+2*i)))
		links[fmt.Sprint("gangd-", i)] = proxies[i].listener.Addr().String()
	}
	text, err := json.Marshal(links)
	must(t, err)
	return proxies, string(text)
}

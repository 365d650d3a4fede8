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
	faults, next []chaosFault

	live, acknowledged, unanswered, ended atomic.Int64
	all                                   sync.WaitGroup
	mu                                    sync.Mutex
	attempts                              map[int]int // maps a number of attempts to the number of gangs that needed that many
	failures                              int         // attempts that were lost to a fault
}

// chaosWorkload is a gang file, with the hash of its undisturbed video.
type chaosWorkload struct{ file, sha256 string }

// newChaos renders each workload once without faults, and returns a chaos that is ready to run.
func newChaos(c *testCluster, proxies []*linkProxy) *chaos {
	x := &chaos{testCluster: c, proxies: proxies, random: rand.New(rand.NewPCG(soak.Seed(c.t), 0)), attempts: make(map[int]int)}
	x.duration = *chaosFor
	x.servers = *chaosServers
	x.faults = append(slices.Clone(chaosFaults), chaosFault{"a spot node got a termination notice", spotNotice})
	x.renderWorkloads()
	return x
}

// testGangsSurviveChaos submits gangs continuously while, every few seconds, a component of the cluster is killed,
// paused, restarted or partitioned. Each accepted gang must succeed exactly once, with the same video as an
// undisturbed run, and leave nothing behind.
func gangsSurviveChaos(t *testing.T, c *testCluster, proxies []*linkProxy) {
	x := newChaos(c, proxies)
	x.runAndVerify()
	if x.failures == 0 {
		t.Error("no fault hit a running gang")
	}
}

func (x *chaos) runAndVerify() {
	seen := new(lanesSeen)
	before := x.leftovers(seen)
	var injected map[string]int
	x.underLoad(func() { injected = x.disturbFor(x.duration) })
	for _, what := range slices.Sorted(maps.Keys(injected)) {
		x.t.Logf("%5d times %s", injected[what], what)
		// A process that is killed during a write leaves a partial object, which is deleted only a day later.
		before["half written objects"] += injected[what]
	}
	x.awaitIdle(2 * waitTimeout)
	x.requireChargedOnce()
	x.awaitNoLeftovers(before, seen, 2*waitTimeout)
}

// underLoad submits gangs while do runs, and waits until all have ended.
func (x *chaos) underLoad(do func()) {
	x.t.Helper()
	began := time.Now()
	stop := make(chan struct{})
	random := rand.New(rand.NewPCG(x.random.Uint64(), 1)) // the submitter needs its own source, because a rand.Rand is not safe for concurrent use
	x.all.Go(func() { x.submitUntil(stop, random) })
	x.all.Go(func() { x.collectGarbageUntil(stop) })
	func() {
		defer x.all.Wait() // also after a fatal error, because the goroutines report to the test
		defer close(stop)
		do()
	}()
	lasted := time.Since(began)
	x.t.Logf("%d gangs were accepted and %d ended in %s, %.2f a second; %d submissions failed or were not acknowledged", x.acknowledged.Load(), x.ended.Load(),
		lasted.Round(time.Second), float64(x.ended.Load())/lasted.Seconds(), x.unanswered.Load())
	x.t.Logf("gangs by number of attempts: %v; %d attempts were lost to a fault", x.attempts, x.failures)
}

// renderWorkloads renders each workload once. One frame per rank needs little CPU, which suits a test of many gangs'
// lifecycles.
func (x *chaos) renderWorkloads() {
	for i, size := range scaled([][2]int{{1, 1}, {2, 1}, {4, 2}}, [][2]int{{1, 1}, {2, 2}, {4, 4}, {8, 8}, {8, 4}, {16, 8}}) {
		tier := fmt.Sprintf("tier = %q", []string{"interactive", "production", "background"}[i%3])
		file := gangFile("chaos", shape(size[0], size[1], tier, `estimate = "5s"`, "infra_retries = 100", "checkpoint {}"),
			fmt.Sprintf("width = 64\nheight = 64\nclips = 2\nframes = %d\nseed = %d\nsteps = %d\nstep_ms = %d\n", max(2, size[0]), i, 4+4*i, scaled(300, 20*i)))
		s := x.awaitState(x.acceptedID(x.post("/v1/gangs", file)), waitTimeout, gang.Succeeded)
		x.workloads = append(x.workloads, chaosWorkload{file, s.Artifact.SHA256})
	}
}

// submitUntil submits gangs at a steady rate to random agents until stop is closed, and follows each to its end.
func (x *chaos) submitUntil(stop <-chan struct{}, random *rand.Rand) {
	pace := time.NewTicker(submitEvery)
	defer pace.Stop()
	for {
		select {
		case <-stop:
			return
		case <-pace.C:
		}
		if x.live.Load() >= scaled[int64](4, 40) {
			continue
		}
		n := len(x.workloads)
		// The minimum of three draws favors small gangs.
		workload := x.workloads[min(random.IntN(n), random.IntN(n), random.IntN(n))]
		agent := random.IntN(chaosAgents)
		x.live.Add(1)
		x.all.Go(func() {
			defer x.live.Add(-1)
			x.submitAndVerify(workload, agent)
		})
	}
}

// collectGarbageUntil runs Nomad's garbage collection periodically. Nomad would otherwise keep finished jobs for
// minutes, and evaluate them all again whenever a node returns, which happens often here.
func (x *chaos) collectGarbageUntil(stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		case <-time.After(30 * time.Second):
			_ = x.nomad.System().GarbageCollect() // the server may be down; the next round retries
		}
	}
}

// submitAndVerify submits a gang. If the submission is acknowledged, the gang must end as it would have without faults.
func (x *chaos) submitAndVerify(f chaosWorkload, agent int) {
	code, body, err := x.request(agent, http.MethodPost, "/v1/gangs", f.file)
	if err != nil || code >= 500 || code == http.StatusTooManyRequests {
		x.unanswered.Add(1)
		return
	}
	var out client.Gangs
	if err := json.Unmarshal(body, &out); err != nil || code != http.StatusCreated || len(out.Gangs) != 1 {
		x.t.Errorf("the submission returned %d, want 201 and one gang: %s", code, body)
		return
	}
	x.acknowledged.Add(1)
	s := x.follow(gang.ID(out.Gangs[0].ID), agent)
	if s.State != gang.Succeeded || s.Artifact == nil || s.Artifact.SHA256 != f.sha256 {
		x.t.Errorf("%s is %s at attempt %d, with %+v; want success with the video %s: %s%s", gang.ID(out.Gangs[0].ID), s.State, s.Attempt, s.Artifact, f.sha256, s.Why, s.Reason)
		return
	}
	x.ended.Add(1)
	x.mu.Lock()
	defer x.mu.Unlock()
	x.attempts[s.Attempt]++
	x.failures += s.Failures
}

// follow polls the agents in turn until a gang has ended. An agent may be briefly unavailable, but must never lose the gang.
func (x *chaos) follow(id gang.ID, agent int) (s ganginfo.Status) {
	for deadline := time.Now().Add(x.duration + drainTimeout); time.Now().Before(deadline); agent = (agent + 1) % chaosAgents {
		time.Sleep(time.Second)
		code, body, err := x.request(agent, http.MethodGet, "/v1/gangs/"+string(id), "")
		if err != nil || code >= 500 {
			continue
		}
		if code != http.StatusOK {
			x.t.Errorf("%s was accepted, but gangd-%d returns status %d: %s", id, agent, code, body)
			return s
		}
		s = ganginfo.Status{}
		if err := json.Unmarshal(body, &s); err != nil {
			x.t.Errorf("%s: %v", id, err)
			return s
		}
		if s.State.Terminal() {
			return s
		}
	}
	return s
}

// request sends a request to one agent, which may be down.
func (x *chaos) request(agent int, method, path, body string) (code int, response []byte, err error) {
	request, err := http.NewRequest(method, fmt.Sprintf("%s%s", x.addressOf(agent), path), strings.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	request.Header.Set("Content-Type", "application/hcl")
	resp, err := x.client.Do(request)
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
	{"a gangd agent was killed", kills("gangd", chaosAgents)},
	{"a gangd agent was frozen", freezes("gangd", chaosAgents)},
	{"a gangd agent was restarted", func(x *chaos) func() {
		name := fmt.Sprint("gangd-", x.random.IntN(chaosAgents))
		x.agent("stop", name)
		return func() { x.agent("start", name) }
	}},
	{"a gangd agent was cut off from all nodes", func(x *chaos) func() {
		w := x.proxies[x.random.IntN(chaosAgents)]
		w.cut()
		return w.heal
	}},
	{"a Nomad server was killed", func(x *chaos) func() { return kills("server", x.servers)(x) }},
	{"a Nomad server was frozen", func(x *chaos) func() { return freezes("server", x.servers)(x) }},
	{"a Nomad client was killed", kills("client", chaosClients)},
	{"Consul was killed", func(x *chaos) func() {
		x.agent("kill", "consul")
		return func() { x.agent("start", "consul") }
	}},
	{"a whole node died", func(x *chaos) func() {
		name := x.runningGang().Lanes[0].NodeName
		x.killNode(name)
		return func() { x.agent("start", name) }
	}},
	{"a driver plugin was killed", func(x *chaos) func() { return x.killOne(x.drivers(fmt.Sprint("client-", x.random.IntN(chaosClients)))) }},
	{"a keeper was killed", func(x *chaos) func() { return x.killOne(x.keepersOf(x.runningGang())) }},
	{"a rank was killed", func(x *chaos) func() { return x.killOne(x.ranks(x.runningGang())) }},
	{"a GPU failed", func(x *chaos) func() {
		node := x.runningGang().Lanes[0].NodeName
		x.fault(node, fmt.Sprint("xid 79 gpu ", x.random.IntN(8)))
		return func() { x.fault(node, "recover all") }
	}},
}

// awaitRunningGang waits for a gang to run, so that a fault has a victim.
func (x *chaos) runningGang() (s ganginfo.Status) {
	x.eventually(2*waitTimeout, "a gang runs", func() string {
		var running struct{ Gangs []ganginfo.Status }
		if err := x.get("/v1/gangs?state=running", &running); len(running.Gangs) == 0 {
			return fmt.Sprint("no gang is running: ", err)
		}
		s = x.status(running.Gangs[0].ID)
		return missingUnless(s.State == gang.Running, "%s is already %s", s.ID, s.State)
	})
	return s
}

func (x *chaos) keepersOf(s ganginfo.Status) []process {
	ranks := x.ranks(s)
	return slices.DeleteFunc(x.keepers(), func(keeper process) bool {
		return !slices.ContainsFunc(ranks, func(rank process) bool { return rank.parent == keeper.pid })
	})
}

// injectSpotNotice sends a termination notice to a spot node, which then keeps running.
func spotNotice(x *chaos) func() {
	notice := filepath.Join(x.dir, fmt.Sprint("client-", x.random.IntN(chaosClients)), "spot")
	must(x.t, os.WriteFile(notice, []byte("30s the price rose\n"), 0o644))
	return func() { must(x.t, os.Remove(notice)) }
}

func kills(kind string, of int) func(*chaos) func() {
	return func(x *chaos) func() {
		name := fmt.Sprintf("%s-%d", kind, x.random.IntN(of))
		x.agent("kill", name)
		return func() { x.agent("start", name) }
	}
}

func freezes(kind string, of int) func(*chaos) func() {
	return func(x *chaos) func() {
		pid, err := strconv.Atoi(x.agent("pid", fmt.Sprintf("%s-%d", kind, x.random.IntN(of))))
		must(x.t, err)
		must(x.t, syscall.Kill(pid, syscall.SIGSTOP))
		return func() { must(x.t, syscall.Kill(pid, syscall.SIGCONT)) }
	}
}

// killOne kills a random one of the processes, if there are any. The returned repair function does nothing.
func (x *chaos) killOne(ps []process) func() {
	// Draw a number even if there are no processes, so that the seed alone determines the later faults.
	if n := x.random.Int(); len(ps) > 0 {
		_ = syscall.Kill(ps[n%len(ps)].pid, syscall.SIGKILL) // the process may have exited already
	}
	return func() {}
}

// disturbFor injects one fault after another, each for a random part of the interval, and counts them by name. It
// continues for d, and until each fault has occurred once.
func (x *chaos) disturbFor(d time.Duration) map[string]int {
	injected := make(map[string]int)
	for until := time.Now().Add(d); len(injected) < len(x.faults) || time.Now().Before(until); {
		if len(x.next) == 0 {
			x.next = slices.Clone(x.faults)
			x.random.Shuffle(len(x.next), func(i, j int) { x.next[i], x.next[j] = x.next[j], x.next[i] })
		}
		b := x.next[0]
		next := time.Now().Add(*chaosEvery)
		x.next = x.next[1:]
		injected[b.name]++
		repair := b.inject(x)
		time.Sleep(time.Duration(x.random.Int64N(int64(*chaosEvery) * 2 / 3)))
		repair()
		time.Sleep(time.Until(next))
	}
	return injected
}

// requireChargedOnce checks that the accounts hold exactly what the gangs were charged, including archived gangs.
func (x *chaos) requireChargedOnce() {
	x.t.Helper()
	charged := make(map[string]int64) // GPU milliseconds, keyed by gang ID
	pairs, _, err := x.consul().KV().List("gangd/gangs/", nil)
	must(x.t, err)
	for _, p := range pairs {
		charged[strings.TrimPrefix(p.Key, "gangd/gangs/")] = gpuMillis(x.t, p.Value)
	}
	bucket := x.bucket()
	archived := x.objects("ended")
	defer bucket.Close()
	for _, name := range archived {
		text, err := bucket.ReadAll(x.t.Context(), name)
		must(x.t, err)
		charged[strings.TrimSuffix(filepath.Base(name), ".json")] = gpuMillis(x.t, text)
	}
	var gangs, accounts int64
	for _, ms := range charged {
		gangs += ms
	}
	pairs, _, err = x.consul().KV().List("gangd/ledger/", nil)
	must(x.t, err)
	for _, p := range pairs {
		accounts += gpuMillis(x.t, p.Value)
	}
	if gangs != accounts || gangs == 0 {
		x.t.Errorf("%d gangs were charged %d GPU-ms, but the accounts hold %d; want equal, nonzero totals", len(charged), gangs, accounts)
	}
	x.usageMatchesLedger()
	x.t.Logf("%d gangs, %d of them in the archive, were charged %.0f GPU-s", len(charged), len(archived), float64(accounts)/1000)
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

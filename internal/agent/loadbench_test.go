package agent

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/consul/sdk/freeport"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/consul/consultest"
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

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	nomadapi "github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

var everything = flag.Bool("everything", false, "add the long and the exhaustive cases, as make soak does")

// clusterOptions configures a test's cluster.
type clusterOptions struct {
	// basePort is the first of the cluster's 200 ports. Concurrent clusters need separate ranges.
	basePort int
	clients  int
	agents   int // gangd agents; 0 means 1
	vars     map[string]string
	// env is added to the environment of the agents.
	env []string
}

// testCluster is a dev cluster that a test started.
type testCluster struct {
	t        testing.TB
	root     string // the repository's root
	dir      string // data_dir of terraform/dev
	gangdURL string // the HTTP address of the agent that receives the test's requests
	nomad    *nomadapi.Client
	env      []string
	client   http.Client
	bin      string // directory of the programs
	// blobURL locates the blob store.
	blobURL string
	// closesIdleLanes makes awaitIdle stop idle lanes instead of waiting for lane_idle.
	closesIdleLanes bool
}

// startCluster applies terraform/dev and registers the reference template. The cluster is destroyed when the test
// ends, and must leave nothing behind.
func startCluster(t testing.TB, o clusterOptions) *testCluster {
	t.Helper()
	root, err := filepath.Abs("..")
	must(t, err)
	for _, tool := range []string{"nomad", "consul", "terraform", "gangd", "gangd-device", "gangd-driver", "gangd-ddim"} {
		if _, err := os.Stat(filepath.Join(root, ".bin", tool)); err != nil {
			t.Fatalf("%v: run make tools build", err)
		}
	}
	// Keep the path short, because the paths of the sockets below it are limited to 107 bytes.
	dir, err := os.MkdirTemp("", "gangd-e2e-")
	must(t, err)
	c := &testCluster{t: t, root: root, dir: filepath.Join(dir, "c"), gangdURL: fmt.Sprintf("http://127.0.0.1:%d", o.basePort+150)}
	c.bin = filepath.Join(root, ".bin")
	c.blobURL = "file://" + filepath.Join(dir, "blob")
	c.client.Timeout = 30 * time.Second
	args := []string{"-auto-approve", "-input=false", "-no-color"}
	vars := map[string]string{
		"data_dir": c.dir, "blob_dir": filepath.Join(dir, "blob"), "bin_dir": filepath.Join(root, ".bin"),
		"base_port": fmt.Sprint(o.basePort), "clients": fmt.Sprint(o.clients), "agents": fmt.Sprint(max(1, o.agents)), "log_level": "DEBUG", "lane_idle": "0s",
		"auth": "false",
	}
	for name, value := range o.vars {
		vars[name] = value
	}
	for name, value := range vars {
		args = append(args, "-var", name+"="+value)
	}
	if vars["production"] == "true" {
		must(t, os.Chmod(dir, 0o711)) // so that gangd's user can enter it
	}
	terraform := func(verb string, args ...string) error {
		cmd := exec.Command(filepath.Join(root, ".bin/terraform"), append([]string{"-chdir=" + filepath.Join(root, "terraform/dev"), verb}, args...)...)
		cmd.Env = append(os.Environ(), "TF_DATA_DIR="+filepath.Join(dir, "tf"), "TF_IN_AUTOMATION=1", "CHECKPOINT_DISABLE=1", "TF_CLI_CONFIG_FILE=")
		cmd.Env = append(cmd.Env, o.env...)
		out, err := cmd.CombinedOutput()
		if err != nil {
			return fmt.Errorf("terraform %s: %w\n%s", verb, err, out)
		}
		return nil
	}
	must(t, terraform("init", "-input=false", "-no-color", "-backend-config=path="+filepath.Join(dir, "state")))
	t.Cleanup(func() {
		if t.Failed() {
			c.printAgentLogs()
		}
		c.requireReplay()
		if err := terraform("destroy", args...); err != nil {
			t.Errorf("destroy the cluster: %v", err)
		}
		c.requireNothingLeft()
		os.RemoveAll(dir)
	})
	began := time.Now()
	must(t, terraform("apply", args...))
	t.Logf("cluster with %d clients on ports from %d: %s", o.clients, o.basePort, time.Since(began).Round(100*time.Millisecond))

	c.env = append(os.Environ(),
		"GANGD_ADDR="+c.gangdURL, "NOMAD_ADDR="+fmt.Sprintf("http://127.0.0.1:%d", o.basePort+10), "CONSUL_HTTP_ADDR="+fmt.Sprintf("http://127.0.0.1:%d", o.basePort))
	if vars["auth"] == "true" || vars["production"] == "true" {
		c.loadCredentials()
	}
	if vars["production"] == "true" {
		c.bin = filepath.Join(c.dir, "bin")
		c.blobURL = fmt.Sprintf("s3://gangd?endpoint=http://127.0.0.1:%d", o.basePort+30)
	}
	c.nomad, err = nomadapi.NewClient(c.nomadConfig(c.getenv("NOMAD_ADDR")))
	must(t, err)
	c.requireServing()
	c.run("nomad", "job", "run", "jobspecs/ddim/ddim.nomad.hcl")
	return c
}

// requireServing checks that, right after the start, gangd reports all nodes as ready and names a leader.
func (c *testCluster) requireServing() {
	c.t.Helper()
	for _, n := range c.nodes() {
		if n.State != client.NodeReady && n.State != client.NodeSilent { // a busy machine delays heartbeats
			c.t.Errorf("after the start, node %s is %s, want ready: %s", n.Name, n.State, n.Why)
		}
	}
	var ready struct{ Leader string }
	must(c.t, c.get("/readyz", &ready))
	if ready.Leader == "" {
		c.t.Error("after the start, /readyz names no leader")
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// printAgentLogs prints the end of each gangd agent's log, without request and audit lines.
func (c *testCluster) printAgentLogs() {
	logs, _ := filepath.Glob(filepath.Join(c.dir, "logs", "gangd-*.log"))
	for _, name := range logs {
		b, _ := os.ReadFile(name)
		lines := slices.DeleteFunc(strings.Split(string(b), "\n"), func(line string) bool {
			return strings.Contains(line, ".http: request") || strings.Contains(line, ".audit: ")
		})
		c.t.Logf("%s ends with:\n%s", filepath.Base(name), strings.Join(lines[max(0, len(lines)-60):], "\n"))
	}
}

// requireReplay checks that replaying the agents' recordings reproduces their decisions.
func (c *testCluster) requireReplay() {
	files, _ := filepath.Glob(filepath.Join(c.dir, "gangd-*", "record.jsonl*"))
	if len(files) == 0 {
		c.t.Error("no agent recorded anything")
	}
	for _, name := range files {
		out, err := c.tryRun("gangd", "sim", "-replay", name, "-at", "9999-01-01T00:00:00Z")
		lines := strings.Split(strings.TrimSpace(out), "\n")
		c.t.Logf("%s: %s", filepath.Base(filepath.Dir(name)), lines[len(lines)-1])
		if err != nil {
			c.t.Errorf("replay %s: %v", name, err)
		}
	}
}

// requireNothingLeft checks that no process or mount outlives the cluster.
func (c *testCluster) requireNothingLeft() {
	if mounts, err := os.ReadFile("/proc/mounts"); err == nil && bytes.Contains(mounts, []byte(c.dir)) {
		c.t.Errorf("mounts are left below %s", c.dir)
	}
	for _, p := range processes() {
		if strings.Contains(p.cmdline, c.dir) || strings.Contains(strings.Join(p.env, "\n"), c.dir) {
			c.t.Errorf("process %d is left: %s", p.pid, p.cmdline)
		}
	}
}

// tryRun runs one of the built commands in the repository's root.
func (c *testCluster) tryRun(command string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(c.bin, command), args...)
	cmd.Dir = c.root
	cmd.Env = c.env
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s %s: %w\n%s", command, strings.Join(args, " "), err, out)
	}
	return string(out), err
}

// run is like tryRun, but fails the test on an error.
func (c *testCluster) run(command string, args ...string) string {
	c.t.Helper()
	out, err := c.tryRun(command, args...)
	must(c.t, err)
	return out
}

// controlAgent runs terraform/dev/agent.sh for one gangd, Nomad or Consul agent. verb is stop, kill, start or pid.
func (c *testCluster) controlAgent(verb, name string) string {
	c.t.Helper()
	out, err := exec.Command(filepath.Join(c.root, "terraform/dev/agent.sh"), verb, c.dir, name).CombinedOutput()
	if err != nil {
		c.t.Fatalf("agent.sh %s %s: %v\n%s", verb, name, err, out)
	}
	return strings.TrimSpace(string(out))
}

// addressOf returns the HTTP address of a gangd agent.
func (c *testCluster) addressOf(agent int) string {
	port := strings.LastIndexByte(c.gangdURL, ':') + 1
	first, _ := strconv.Atoi(c.gangdURL[port:])
	return c.gangdURL[:port] + strconv.Itoa(first+2*agent)
}

// bearerTransport is an http.RoundTripper that sends a token with each request.
type bearerTransport string

func (b bearerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+string(b))
	return http.DefaultTransport.RoundTrip(r)
}

// appendGPUFault injects a GPU fault by appending a line to the fault file of a simulated node.
func (c *testCluster) appendGPUFault(node, line string) {
	c.t.Helper()
	f, err := os.OpenFile(filepath.Join(c.dir, node, "faults"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	must(c.t, err)
	_, err = fmt.Fprintln(f, line)
	must(c.t, errors.Join(err, f.Close()))
}

// get sends a GET request to the API, and decodes the response.
func (c *testCluster) get(path string, into any) error {
	resp, err := c.client.Get(c.gangdURL + path)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 16<<20))
	if err != nil {
		return err
	}
	switch {
	case resp.StatusCode == http.StatusServiceUnavailable:
		return fmt.Errorf("GET %s: %w: %s", path, errUnavailable, body)
	case resp.StatusCode/100 != 2:
		return fmt.Errorf("GET %s: %s: %s", path, resp.Status, body)
	}
	return json.Unmarshal(body, into)
}

var errUnavailable = errors.New("503 Service Unavailable")

// getFromLeader is like get, but retries during an election, as clients do. Any test can see an election: Consul
// shares its disk with the nodes, whose writes can stall it for long enough to depose the leader.
func (c *testCluster) getFromLeader(path string, into any) {
	c.t.Helper()
	c.eventually(waitTimeout, "a leader responds", func() string {
		err := c.get(path, into)
		if errors.Is(err, errUnavailable) {
			return err.Error()
		}
		must(c.t, err)
		return ""
	})
}

// gangFile returns the HCL of one gang of the reference template. attributes and params are lines of HCL.
func gangFile(name string, attributes, params string) string {
	return fmt.Sprintf("gang %q {\n  template = \"ddim\"\n%s\n  params = {\n    prompt = \"a red ball bounces over a blue sea\"\n%s\n  }\n}\n", name, attributes, params)
}

// submit submits a gang and does not wait for it. For a file with several gangs, it returns one ID on each line.
func (c *testCluster) submit(file string) gang.ID {
	c.t.Helper()
	name := filepath.Join(c.dir, fmt.Sprintf("submit-%d.hcl", time.Now().UnixNano()))
	must(c.t, os.WriteFile(name, []byte(file), 0o644))
	var ids []string
	for line := range strings.SplitSeq(c.run("gangd", "submit", "-detach", name), "\n") {
		if _, err := gang.ParseID(line); err == nil { // other lines are warnings
			ids = append(ids, line)
		}
	}
	return gang.ID(strings.Join(ids, "\n"))
}

// cancel cancels a gang through the Go client, which retries during a failover. The gang may have ended already.
func (c *testCluster) cancel(id gang.ID) {
	c.t.Helper()
	api, err := client.New(client.Config{Address: c.gangdURL, HTTPClient: &c.client, RetryTimeout: waitTimeout})
	must(c.t, err)
	// Cleanups call this after the test's context has ended.
	if _, err := api.Cancel(context.Background(), string(id)); err != nil && client.ErrorCode(err) != client.CodeEnded {
		c.t.Errorf("cancel %s: %v", id, err)
	}
}

func (c *testCluster) status(id gang.ID) ganginfo.Status {
	c.t.Helper()
	var s ganginfo.Status
	c.getFromLeader("/v1/gangs/"+string(id), &s)
	return s
}

func (c *testCluster) nodes() []client.NodeStatus {
	c.t.Helper()
	var response struct{ Nodes []client.NodeStatus }
	c.getFromLeader("/v1/cluster", &response)
	return response.Nodes
}

// eventually polls until done returns "". Any other result describes what is still missing. All clusters share the
// CPUs, so it polls less often the longer it has waited, and the longer a check takes.
func (c *testCluster) eventually(within time.Duration, what string, done func() (missing string)) {
	c.t.Helper()
	for began := time.Now(); ; {
		pollStarted := time.Now()
		missing := done()
		if missing == "" {
			return
		}
		if time.Since(began) > within {
			c.t.Fatalf("waiting for %q timed out after %s: %s", what, within, missing)
		}
		time.Sleep(min(20*time.Millisecond+time.Since(began)/25+3*time.Since(pollStarted), 300*time.Millisecond))
	}
}

// awaitState waits until a gang is in one of the states. It fails the test if the gang ends in another.
func (c *testCluster) awaitState(id gang.ID, within time.Duration, states ...gang.State) ganginfo.Status {
	c.t.Helper()
	var s ganginfo.Status
	c.eventually(within, fmt.Sprintf("gang %s becomes %v", id, states), func() string {
		s = c.status(id)
		for _, want := range states {
			if s.State == want {
				return ""
			}
		}
		if s.State.Terminal() {
			c.t.Fatalf("gang %s is %s: %s", id, s.State, s.Why)
		}
		return fmt.Sprintf("the gang is %s (attempt %d): %s%s", s.State, s.Attempt, s.Why, s.Reason)
	})
	return s
}

// awaitIdle waits until no GPU is held, no lane job is left in Nomad and no runner is running.
func (c *testCluster) awaitIdle(within time.Duration) {
	c.t.Helper()
	c.eventually(within, "the cluster is idle", func() string {
		if held := c.describeHeldGPU(); held != "" {
			return held
		}
		if jobs := c.laneJobs(); len(jobs) > 0 {
			for _, job := range jobs {
				if c.closesIdleLanes && strings.Contains(job, "/dispatch-") {
					_, _, _ = c.nomad.Jobs().Deregister(job, false, nil) // the next poll retries after an error
				}
			}
			return fmt.Sprintf("jobs are left in Nomad: %v", jobs)
		}
		if ranks := c.allRanks(); len(ranks) > 0 {
			return fmt.Sprintf("%d runners are still running", len(ranks))
		}
		return ""
	})
}

// describeHeldGPU describes a GPU that a gang holds, if there is one.
func (c *testCluster) describeHeldGPU() string {
	for _, n := range c.nodes() {
		for _, g := range n.GPUs {
			if g.Gang != "" {
				return fmt.Sprintf("GPU %d of %s is held by %s", g.Index, n.Name, g.Gang)
			}
		}
	}
	return ""
}

// laneJobs lists the jobs of lanes in Nomad: pinned parents and children.
func (c *testCluster) laneJobs() []string {
	c.t.Helper()
	jobs, _, err := c.nomad.Jobs().PrefixList(gang.LanePrefix)
	must(c.t, err)
	var out []string
	for _, j := range jobs {
		if !j.Stop {
			out = append(out, j.ID)
		}
	}
	return out
}

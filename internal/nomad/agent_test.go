package nomad

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/consul/sdk/freeport"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/nomad/api"
	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/plugin/schema"
)

// testTimeout limits every wait in these tests.
const testTimeout = 60 * time.Second

// gpus holds the UUIDs of the test node's GPUs.
var gpus = []string{"GPU-0", "GPU-1", "GPU-2", "GPU-3"}

// pluginEnv makes the test binary act as the test node's device plugin.
const pluginEnv = "GANGD_TEST_DEVICE_PLUGIN"

// sharedAgent holds the Nomad agent that the tests share. It is both a server and a client.
var sharedAgent struct {
	once  sync.Once
	agent *agent
	err   error
}

func TestMain(m *testing.M) {
	if os.Getenv(pluginEnv) != "" {
		plugin.ServeDevice(fakeGPUs{}, plugin.NewLogger())
		return
	}
	code := m.Run()
	if sharedAgent.agent != nil {
		sharedAgent.agent.remove()
	}
	os.Exit(code)
}

// fakeGPUs is a device plugin that reports gpus in the same form as the real plugin.
type fakeGPUs struct{}

func (fakeGPUs) Info() plugin.Info {
	return plugin.Info{Name: "gangd-test-device", Version: "0.1.0"}
}
func (fakeGPUs) ConfigSchema() *schema.Spec    { return nil }
func (fakeGPUs) SetConfig(plugin.Config) error { return nil }

func (fakeGPUs) Fingerprint(ctx context.Context, report func([]plugin.DeviceGroup)) error {
	var groups []plugin.DeviceGroup
	for _, id := range gpus {
		groups = append(groups, plugin.DeviceGroup{
			Vendor: "gangd", Type: "gpu", Name: id,
			Devices: []plugin.Device{{ID: id, Healthy: true}},
		})
	}
	report(groups)
	<-ctx.Done()
	return nil
}

func (fakeGPUs) Reserve(_ context.Context, ids []string) (plugin.Reservation, error) {
	env := make(map[string]string)
	for _, id := range ids {
		env[strings.ReplaceAll(id, "-", "_")] = "reserved"
	}
	return plugin.Reservation{Env: env}, nil
}

// agent is a real Nomad agent process.
type agent struct {
	dir  string
	addr string
	// token is empty if ACLs are disabled. ready returns nil once the agent is usable.
	token string
	ready func(*api.Client) error
	args  []string
	log   bytes.Buffer
	cmd   *exec.Cmd
	done  chan struct{}
}

func nomadAgent(t *testing.T) *agent {
	t.Helper()
	if testing.Short() {
		t.Skip("needs a real Nomad")
	}
	sharedAgent.once.Do(func() {
		sharedAgent.agent, sharedAgent.err = newAgent(true)
		if sharedAgent.err == nil {
			sharedAgent.err = sharedAgent.agent.awaitGPUs()
		}
	})
	if sharedAgent.err != nil {
		t.Fatal(sharedAgent.err)
	}
	return sharedAgent.agent
}

const agentConfig = `
bind_addr = "127.0.0.1"
data_dir  = "%[1]s/data"
plugin_dir = "%[1]s/plugins"
leave_on_interrupt = true
disable_update_check = true
advertise {
  http = "127.0.0.1"
  rpc  = "127.0.0.1"
  serf = "127.0.0.1"
}
ports {
  http = %[2]d
  rpc  = %[3]d
  serf = %[4]d
}
server {
  enabled          = true
  bootstrap_expect = 1
  raft_multiplier  = 1
}
consul {
  auto_advertise   = false
  client_auto_join = false
  server_auto_join = false
}
`

const clientConfig = `
client {
  enabled           = true
  network_interface = "lo"
  meta {
    leaf = "leaf-7"
  }
  options {
    "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean"
  }
}
plugin "raw_exec" {
  config {
    enabled = true
  }
}
# Newer Nomads load no plugin that has no block.
plugin "gangd-test-device" {}
`

// newAgent starts a Nomad server, which is also a client if withClient is true.
func newAgent(withClient bool) (*agent, error) {
	return startAgent(withClient, "", "", func(withClient *api.Client) error {
		config, _, err := withClient.Operator().SchedulerGetConfiguration(nil)
		if err == nil && config.SchedulerConfig == nil {
			err = errors.New("no scheduler configuration yet")
		}
		return err
	})
}

func startAgent(client bool, extraConfig, token string, ready func(*api.Client) error) (*agent, error) {
	bin, err := binaryPath("nomad")
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "gangd-nomad")
	if err != nil {
		return nil, err
	}
	ports, err := freeport.Take(3)
	if err != nil {
		return nil, err
	}
	config := fmt.Sprintf(agentConfig, dir, ports[0], ports[1], ports[2]) + extraConfig
	if err := os.Mkdir(filepath.Join(dir, "plugins"), 0o755); err != nil {
		return nil, err
	}
	if client {
		config += clientConfig
		if err := installPlugin(filepath.Join(dir, "plugins", "gangd-test-device")); err != nil {
			return nil, err
		}
	}
	if err := os.WriteFile(filepath.Join(dir, "agent.hcl"), []byte(config), 0o600); err != nil {
		return nil, err
	}
	a := &agent{dir: dir, token: token, ready: ready, addr: fmt.Sprintf("http://127.0.0.1:%d", ports[0]), args: []string{bin, "agent", "-config", filepath.Join(dir, "agent.hcl")}}
	if err := a.start(); err != nil {
		a.remove()
		return nil, err
	}
	return a, nil
}

func installPlugin(path string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	return os.WriteFile(path, fmt.Appendf(nil, "#!/bin/sh\n%s=1 exec %s\n", pluginEnv, self), 0o755)
}

func binaryPath(name string) (string, error) {
	dir := os.Getenv("GANGD_BIN_DIR")
	if dir == "" {
		dir = filepath.Join("..", "..", ".bin")
	}
	path, err := filepath.Abs(filepath.Join(dir, name))
	if err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		return "", fmt.Errorf("these tests need a real %s: run `make tools`, or set GANGD_BIN_DIR: %w", name, err)
	}
	return path, nil
}

func (a *agent) start() error {
	a.cmd = exec.Command(a.args[0], a.args[1:]...)
	a.cmd.Stdout = &a.log
	a.cmd.Stderr = &a.log
	if err := a.cmd.Start(); err != nil {
		return err
	}
	a.done = make(chan struct{})
	go func(cmd *exec.Cmd, done chan struct{}) {
		cmd.Wait()
		close(done)
	}(a.cmd, a.done)
	return a.await("a leader", a.ready)
}

// awaitGPUs waits until the agent's node is ready and reports its devices.
func (a *agent) awaitGPUs() error {
	return a.await("a node with its GPUs", func(client *api.Client) error {
		nodes, _, err := client.Nodes().List(nil)
		if err != nil || len(nodes) != 1 || nodes[0].Status != NodeReady {
			return fmt.Errorf("nodes: %d, %w", len(nodes), err)
		}
		node, _, err := client.Nodes().Info(nodes[0].ID, nil)
		if err == nil && len(node.NodeResources.Devices) < len(gpus) {
			err = fmt.Errorf("the node has only %d devices", len(node.NodeResources.Devices))
		}
		return err
	})
}

func (a *agent) await(what string, ready func(*api.Client) error) error {
	client, err := api.NewClient(&api.Config{Address: a.addr, SecretID: a.token})
	if err != nil {
		return err
	}
	for deadline := time.After(testTimeout); ; {
		err := ready(client)
		if err == nil {
			return nil
		}
		select {
		case <-a.done:
			return fmt.Errorf("the agent exited:\n%s", a.log.String())
		case <-deadline:
			return fmt.Errorf("the agent still lacks %s after %s: %w", what, testTimeout, err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func (a *agent) kill() {
	a.cmd.Process.Kill()
	<-a.done
}

func (a *agent) remove() {
	if a.cmd != nil && a.done != nil {
		a.cmd.Process.Signal(os.Interrupt) // also stops its plugins
		select {
		case <-a.done:
		case <-time.After(10 * time.Second):
			a.kill()
		}
	}
	unmountBelow(a.dir)
	os.RemoveAll(a.dir)
}

// unmountBelow removes the allocation mounts that a Nomad client leaves behind in dir.
func unmountBelow(dir string) {
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return
	}
	for _, line := range slices.Backward(strings.Split(string(mounts), "\n")) {
		if fields := strings.Fields(line); len(fields) > 1 && strings.HasPrefix(fields[1], dir+"/") {
			unix.Unmount(fields[1], unix.MNT_DETACH)
		}
	}
}

// openClient returns a Client for an agent. The Client expects templates to use raw_exec.
func openClient(t *testing.T, a *agent) *Client {
	t.Helper()
	c, err := Open(Config{
		Address: a.addr, Token: a.token,
		Log: hclog.New(&hclog.LoggerOptions{Output: testWriter{t}, Level: hclog.Debug}),
	})
	if err != nil {
		t.Fatal(err)
	}
	c.driver = "raw_exec"
	return c
}

type testWriter struct{ t *testing.T }

// Write drops the output of background goroutines after the test has ended.
func (w testWriter) Write(p []byte) (int, error) {
	if w.t.Context().Err() == nil {
		w.t.Log(strings.TrimSpace(string(p)))
	}
	return len(p), nil
}

// eventually polls until done returns true.
func eventually(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline := time.After(testTimeout); !done(); {
		select {
		case <-deadline:
			t.Fatalf("timed out after %s waiting until %s", testTimeout, what)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// newTemplate returns a valid template whose task runs a shell script.
func newTemplate(name, script string) *api.Job {
	task := api.NewTask("member", "raw_exec")
	task.Config = map[string]any{"command": "/bin/sh", "args": []any{"-c", script}}
	task.Resources = &api.Resources{CPU: new(50), MemoryMB: new(32)}
	task.KillTimeout = new(100 * time.Millisecond)
	task.LogConfig = &api.LogConfig{MaxFiles: new(1), MaxFileSizeMB: new(1)}
	group := api.NewTaskGroup("member", 1)
	group.Tasks = []*api.Task{task}
	group.RestartPolicy = &api.RestartPolicy{Attempts: new(0), Mode: new("fail")}
	group.ReschedulePolicy = &api.ReschedulePolicy{Attempts: new(0), Unlimited: new(false)}
	group.EphemeralDisk = &api.EphemeralDisk{SizeMB: new(10)}
	job := api.NewBatchJob(name, name, "global", 50)
	job.TaskGroups = []*api.TaskGroup{group}
	job.Datacenters = []string{"*"}
	job.ParameterizedJob = &api.ParameterizedJobConfig{MetaRequired: []string{MetaLane}}
	return job
}

// register registers a job, and purges it at the end of the test.
func register(t *testing.T, c *Client, job *api.Job) {
	t.Helper()
	if _, _, err := c.api.Jobs().Register(job, nil); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.deregister(context.Background(), *job.ID, true); err != nil {
			t.Error(err)
		}
	})
}

// onlyNode returns the agent's only node.
func onlyNode(t *testing.T, c *Client) Node {
	t.Helper()
	nodes, _, err := c.listNodes(t.Context())
	if err != nil || len(nodes) != 1 {
		t.Fatalf("got %d nodes and error %v, want one node", len(nodes), err)
	}
	return nodes[0].node()
}

// openLane opens a lane and purges it at the end of the test.
func openLane(t *testing.T, c *Client, req LaneRequest) OpenedLane {
	t.Helper()
	opened, err := c.OpenLane(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.PurgeLane(context.Background(), opened.Job); err != nil {
			t.Error(err)
		}
	})
	return opened
}

// findLane returns a lane's entry in Nomad's lists, or the zero value if there is none.
func findLane(t *testing.T, c *Client, job string) LaneJob {
	t.Helper()
	lanes, _, err := c.listLanes(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range lanes {
		if l.Job == job {
			return l
		}
	}
	return LaneJob{}
}

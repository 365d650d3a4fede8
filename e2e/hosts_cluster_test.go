package e2e

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	nomadapi "github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang/ganginfo"
)

var hostLogs = flag.String("hosts.logs", "", "a directory that keeps the logs of TestHosts")

const (
	hostGPUs = 4

	consulRPCPort    = 8300
	consulGossipPort = 8301
	nomadRPCPort     = 4647
)

// The configurations leave all gangd timeouts and Nomad's heartbeats at their defaults. $ADDRESS, $DIR and $NAME are
// replaced for each host.
const (
	hostConsulConfig = `
data_dir             = "$DIR/consul"
bind_addr            = "$ADDRESS"
node_id              = "$UUID"
retry_interval       = "1s"
disable_update_check = true
ports { dns = -1, grpc_tls = -1, serf_wan = -1 }
connect { enabled = false }
`
	hostConsulClientConfig = `retry_join = ["$SERVER"]`
	// After losing its data, the server finds its clients through the agents' hosts.
	hostConsulServerConfig = `
server           = true
bootstrap_expect = 1
retry_join       = ["10.77.0.11", "10.77.0.12"]
performance { raft_multiplier = 1 }
`
	hostNomadConfig = `
data_dir             = "$DIR/data"
bind_addr            = "$ADDRESS"
disable_update_check = true
# Even if denied, this built-in driver would connect to the machine's Docker.
plugin "docker" {
  config { endpoint = "unix://$DIR/no-docker.sock" }
}
`
	hostNomadServerConfig = `
server {
  enabled          = true
  bootstrap_expect = 1
  default_scheduler_config {
    preemption_config { system_scheduler_enabled = false }
  }
}
`
	hostNomadClientConfig = `
plugin_dir = "$CLUSTER/plugins"
telemetry { collection_interval = "10s" }
client {
  enabled                  = true
  servers                  = ["$SERVER"]
  network_interface        = "eth0"
  cpu_total_compute        = 200000
  memory_total_mb          = 1048576
  gc_disk_usage_threshold  = 99
  gc_inode_usage_threshold = 99
  meta {
    gangd_spine = "spine-0"
    gangd_leaf  = "leaf-0"
  }
  options {
    "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean"
    "driver.denylist"      = "docker,java,qemu,exec"
  }
  host_volume "shared" { path = "$CLUSTER/volume" }
}
plugin "gangd-device" {
  config {
    nvml      = "mock:dgxh100"
    mock_node = "$NAME"
    mock_gpus = $GPUS
  }
}
plugin "gangd-driver" {
  config {
    state_dir = "$DIR/state"
    nvml      = "mock:dgxh100"
    mock_node = "$NAME"
    mock_gpus = $GPUS
  }
}
`
	hostAgentConfig = `
log_level = "debug"
blob { url = "$BLOB" }
http { address = "$ADDRESS:4750" }
link { address = "$ADDRESS:4751" }
auth { disabled = true }
nomad { address = "http://$SERVER:4646" }
`
)

// hostCluster is an installation on simulated hosts: a Consul and Nomad server, two agents and four GPU nodes. Every
// host has a Consul agent, and nodes find gangd through the catalog.
type hostCluster struct {
	*testCluster
	server          *host
	agents, workers []*host
	// target is the agent that receives the test's requests.
	target *atomic.Pointer[host]
}

func (c hostCluster) with(t *testing.T) hostCluster {
	c.testCluster = c.testCluster.with(t)
	return c
}

func (c hostCluster) hosts() []*host { return slices.Concat([]*host{c.server}, c.agents, c.workers) }

// startHosts boots the cluster, and destroys it when the test ends.
func startHosts(t *testing.T) hostCluster {
	c := newHostCluster(t)
	t.Cleanup(c.destroy)
	for _, h := range c.hosts() {
		h.powerOn(t)
	}
	c.configure(c.server, "consul", hostConsulConfig+hostConsulServerConfig)
	c.configure(c.server, "nomad", hostNomadConfig+hostNomadServerConfig)
	for _, h := range slices.Concat(c.agents, c.workers) {
		c.configure(h, "consul", hostConsulConfig+hostConsulClientConfig)
	}
	for _, h := range c.workers {
		c.configure(h, "nomad", hostNomadConfig+hostNomadClientConfig)
	}
	for _, h := range c.agents {
		c.configure(h, "gangd", hostAgentConfig+outageVideoConfig)
	}
	c.connect()
	c.restore()
	return c
}

func newHostCluster(t *testing.T) hostCluster {
	root, err := filepath.Abs("..")
	must(t, err)
	dir, err := os.MkdirTemp("", "gangd-e2e-") // short, because socket paths are limited to 107 bytes
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	c := hostCluster{target: new(atomic.Pointer[host]), testCluster: &testCluster{
		t: t, root: root, dir: filepath.Join(dir, "c"), bin: filepath.Join(root, ".bin"), blobURL: "file://" + filepath.Join(dir, "blob"),
	}}
	for _, sub := range []string{"../blob", "logs", "plugins", "volume"} {
		must(t, os.MkdirAll(filepath.Join(c.dir, sub), 0o755))
	}
	for _, program := range []string{"nomad", "consul", "gangd", "gangd-device", "gangd-driver", "gangd-ddim"} {
		if _, err := os.Stat(filepath.Join(c.bin, program)); err != nil {
			t.Fatalf("%v: run make tools build", err)
		}
	}
	for _, plugin := range []string{"gangd-device", "gangd-driver"} {
		must(t, os.WriteFile(filepath.Join(c.dir, "plugins", plugin), []byte(c.readText(c.bin, plugin)), 0o755))
	}
	newHost := func(name string, number int) *host {
		dir := filepath.Join(c.dir, name)
		return &host{name: name, number: number, dir: dir, logDir: filepath.Join(c.dir, "logs"), hub: c.server, env: []string{
			"HOME=" + dir, "TMPDIR=" + filepath.Dir(c.dir), "PATH=" + c.bin + ":" + os.Getenv("PATH") + ":/usr/sbin",
		}}
	}
	c.server = newHost("server-0", 1)
	for i := range 2 {
		c.agents = append(c.agents, newHost(fmt.Sprint("gangd-", i), 11+i))
	}
	for i := range 4 {
		c.workers = append(c.workers, newHost(fmt.Sprint("client-", i), 21+i))
	}
	return c
}

func (c hostCluster) configure(h *host, program, config string) {
	text := strings.NewReplacer("$ADDRESS", h.address(), "$DIR", h.dir, "$NAME", h.name, "$SERVER", c.server.address(),
		"$UUID", fmt.Sprintf("00000000-0000-4000-8000-%012d", h.number), "$CLUSTER", c.dir, "$BLOB", c.blobURL, "$GPUS", fmt.Sprint(hostGPUs),
	).Replace(config)
	must(c.t, os.WriteFile(filepath.Join(h.dir, program+".hcl"), []byte(text), 0o644))
}

// connect points the test's clients and commands at the cluster, as seen from the server's host.
func (c hostCluster) connect() {
	c.target.Store(c.agents[0])
	c.gangdURL = c.server.forward(c.t, func() string { return c.target.Load().address() + ":4750" })
	nomad := c.server.forward(c.t, func() string { return c.server.address() + ":4646" })
	consul := c.server.forward(c.t, func() string { return "127.0.0.1:8500" })
	c.env = slices.Concat(c.server.env, []string{"GANGD_ADDR=" + c.gangdURL, "NOMAD_ADDR=" + nomad, "CONSUL_HTTP_ADDR=" + consul})
	c.client.Timeout = 30 * time.Second
	var err error
	c.nomad, err = nomadapi.NewClient(&nomadapi.Config{Address: nomad})
	must(c.t, err)
}

// restore ends every fault, starts every stopped host and service, and waits until all nodes are ready.
func (c hostCluster) restore() {
	c.t.Helper()
	for _, h := range c.hosts() {
		if h.init == nil {
			h.powerOn(c.t)
		}
		h.heal(c.t)
		for _, program := range []string{"consul", "nomad", "gangd"} {
			if _, err := os.Stat(filepath.Join(h.dir, program+".hcl")); err == nil && h.services[program] == nil {
				h.start(c.t, program)
			}
		}
	}
	// Allow extra time: after a network cut, TCP backs off for about as long as the cut has lasted.
	c.poll(2*waitTimeout+*hostFault, "all nodes are ready", func() string {
		var known struct{ Nodes []struct{ Name string } }
		err := c.get("/v1/cluster", &known)
		for _, h := range c.workers {
			if !slices.Contains(known.Nodes, struct{ Name string }{h.name}) {
				return fmt.Sprintf("nodes %v, error %v", known.Nodes, err)
			}
			if missing := c.notReadyReason(h.name); missing != "" {
				return h.name + ": " + missing
			}
		}
		return ""
	})
}

// poll is like eventually, but checks less often, so that this cluster's long waits leave the CPU to other tests.
func (c hostCluster) poll(within time.Duration, what string, done func() (missing string)) {
	c.t.Helper()
	c.eventually(within, what, func() string {
		missing := done()
		if missing != "" {
			time.Sleep(commandPoll)
		}
		return missing
	})
}

// powerOff stops a node without letting it send another packet. Its state_dir is lost, like the default one in /run.
func (c hostCluster) powerOff(h *host) {
	h.unplug(c.t)
	h.halt()
	must(c.t, os.RemoveAll(filepath.Join(h.dir, "state")))
}

// findLeader returns the leader and the follower, and directs the test's requests to the follower.
func (c hostCluster) findLeader() (leader, follower *host) {
	c.t.Helper()
	c.poll(waitTimeout, "an agent leads", func() string {
		name := c.leaderName()
		for i, h := range c.agents {
			if h.name == name {
				leader = h
				follower = c.agents[1-i]
			}
		}
		return missingUnless(leader != nil, "the lock is free")
	})
	c.target.Store(follower)
	return leader, follower
}

// leaderName returns the holder of the lock in Consul, or "".
func (c hostCluster) leaderName() string {
	var holder struct{ Name string }
	if pair, _, err := c.consul().KV().Get("gangd/leader", nil); err == nil && pair != nil && pair.Session != "" {
		must(c.t, json.Unmarshal(pair.Value, &holder))
	}
	return holder.Name
}

// cancelGangs ends all gangs, and waits until no GPU is held. Idle lanes stay warm.
func (c hostCluster) cancelGangs() {
	c.t.Helper()
	var all struct{ Gangs []ganginfo.Status }
	c.getFromLeader("/v1/gangs", &all)
	for _, s := range all.Gangs {
		if s.State.Terminal() {
			continue
		}
		if c.t.Failed() {
			explanation, _ := c.tryRun("gangd", "explain", string(s.ID))
			c.t.Log(explanation)
		}
		c.cancel(s.ID)
	}
	c.poll(waitTimeout, "all GPUs are free", func() string { return missingUnless(c.heldGPUs() == 0, "some are held") })
}

func (c hostCluster) destroy() {
	for _, h := range slices.Backward(c.hosts()) {
		h.halt()
	}
	if c.t.Failed() {
		c.printAgentLogs()
	}
	if *hostLogs != "" {
		if err := os.CopyFS(*hostLogs, os.DirFS(filepath.Join(c.dir, "logs"))); err != nil {
			c.t.Errorf("keep the logs: %v", err)
		}
	}
	c.requireReplay()
	c.requireNothingLeft()
}

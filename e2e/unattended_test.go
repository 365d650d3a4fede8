package e2e

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/sim/soak"
)

var unattendedMinutes = flag.Int("unattended.minutes", 30, "for how many minutes TestUnattended injects faults; six bring one of each kind")

const (
	unattendedPort   = 8800
	unattendedAgents = 3
	// unattendedDrain bounds how long gangs may take after the last fault. The background tier's lost_after is 10 minutes.
	unattendedDrain = 13 * time.Minute
)

var unattendedTenants = []string{"alice", "bob", "carol"}

// unattended is a cluster that tenants use while faults occur and no operator intervenes.
type unattended struct {
	*testCluster
	mount   *fileServer
	entry   *entryAgent
	viewer  *client.Client
	tenants map[string]*client.Client
	work    *submissions
	faults  *faultState
}

// TestUnattended injects a fault every minute, with default settings and no operator. Every gang must end, no result
// may be lost, and no unaffected gang may wait beside free GPUs for more than 5 s, apart from a failover.
func TestUnattended(t *testing.T) {
	waitInQueue(t)
	duration := time.Duration(*unattendedMinutes) * time.Minute
	if deadline, set := t.Deadline(); set && time.Until(deadline) < duration+unattendedDrain {
		t.Fatalf("the test can take %s: raise -timeout, or lower -unattended.minutes", duration+unattendedDrain)
	}
	u := startUnattended(t)
	seed := soak.Seed(t)
	want := u.undisturbedResults()

	watch := newWaitWatch(u)
	stopWatch := inBackground(t, watch.run)
	stopLoad := inBackground(t, func(ctx context.Context) { u.submitUntil(ctx, rand.New(rand.NewPCG(seed, 1))) })
	injected := u.injectFaults(*unattendedMinutes, rand.New(rand.NewPCG(seed, 2)))
	stopLoad()
	t.Logf("faults by kind: %v", injected)
	u.awaitAllEnded()
	stopWatch()

	watch.report()
	u.verifyResults(want)
}

func startUnattended(t *testing.T) *unattended {
	u := &unattended{mount: startFileServer(t), tenants: make(map[string]*client.Client), work: new(submissions), faults: new(faultState)}
	moderation := newClassifier(t, fmt.Sprint("127.0.0.1:", unattendedPort+190))
	videos := filepath.Join(t.TempDir(), "videos.hcl")
	must(t, os.WriteFile(videos, []byte(videoConfig(moderation.address, "ddim-1", "ddim-1")), 0o644))
	u.testCluster = startCluster(t, clusterOptions{basePort: unattendedPort, clients: 4, agents: unattendedAgents, vars: map[string]string{
		"auth": "true", "videos": videos, "lane_idle": "5m", "log_level": "INFO", // the agent's defaults, which startCluster would otherwise override
	}})
	t.Cleanup(u.mount.resume) // a hung mount would block the cluster's removal
	u.unprivilegedUser()
	u.run("nomad", "job", "run", "jobspecs/custom/custom.nomad.hcl")

	u.entry = &entryAgent{cluster: u.testCluster}
	u.viewer = u.clientWith("viewer", "-role", "viewer", "-name", "viewer")
	for _, tenant := range unattendedTenants {
		u.tenants[tenant] = u.clientWith(tenant, "-tenant", tenant)
	}
	return u
}

// clientWith creates a token, and returns a client that uses it.
func (u *unattended) clientWith(name string, flags ...string) *client.Client {
	u.run("gangd", append([]string{"token", "create", "-out", u.tokenFile(name)}, flags...)...)
	token, err := os.ReadFile(u.tokenFile(name))
	must(u.t, err)
	api, err := client.New(client.Config{
		Address: u.gangdURL, Token: string(bytes.TrimSpace(token)), RetryTimeout: waitTimeout,
		HTTPClient: &http.Client{Transport: u.entry, Timeout: waitTimeout},
	})
	must(u.t, err)
	return api
}

func (u *unattended) tokenFile(name string) string { return filepath.Join(u.dir, name+".token") }

// entryAgent stands in for a load balancer. It sends each request to one agent, which the test keeps alive.
type entryAgent struct {
	cluster *testCluster
	index   atomic.Int32
}

func (e *entryAgent) RoundTrip(r *http.Request) (*http.Response, error) {
	agent, err := url.Parse(e.cluster.addressOf(int(e.index.Load())))
	if err != nil {
		return nil, err
	}
	r = r.Clone(r.Context())
	r.URL.Host = agent.Host
	return http.DefaultTransport.RoundTrip(r)
}

// inBackground runs a function until stop is called or the test ends. stop waits for it to return.
func inBackground(t *testing.T, run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { run(ctx) })
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// activeGangs lists the gangs that have not ended.
func (u *unattended) activeGangs(ctx context.Context) ([]client.Gang, error) {
	list, err := u.viewer.Gangs(ctx, client.GangFilter{State: "active", SkipArchive: true})
	return list.Gangs, err
}

func (u *unattended) awaitAllEnded() {
	began := time.Now()
	u.eventually(unattendedDrain, "every gang ends", func() string {
		active, err := u.activeGangs(u.t.Context())
		if err != nil {
			return err.Error()
		}
		var left strings.Builder
		for _, g := range active {
			fmt.Fprintf(&left, "\n%s is %s in attempt %d: %s %s", g.ID, g.State, g.Attempt, g.Reason, g.Why)
		}
		return left.String()
	})
	u.t.Logf("the last gang ended %s after the last submission", time.Since(began).Round(time.Second))
}

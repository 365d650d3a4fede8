package e2e

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

var (
	queuedGangs    = flag.Int("queued", 100, "how many gangs are queued while leaders fail")
	failoverRounds = flag.Int("falls", 1, "how many times a leader fails in each way: SIGKILL, SIGSTOP and SIGTERM")
	pausedFor      = flag.Duration("paused", 4*time.Second, "how long a frozen leader stays frozen after the failover")
)

// slowFailover is the failover time above which the test prints the agents' logs.
const slowFailover = 5 * time.Second

// failoverCluster is a cluster of three agents with one running gang, many queued gangs, and free GPUs for small ones.
type failoverCluster struct {
	*testCluster
	running ganginfo.Status
	ranks   []process
}

// testLeaderFailures makes one leader after another fail, and measures how long the next one takes to write a decision.
func testLeaderFailures(t *testing.T, cluster *testCluster) {
	c := failoverCluster{testCluster: cluster}
	defer c.cancelEverything()
	id := c.submit(gangFile("running", shape(8, 8, `estimate = "10h"`, "checkpoint {}"), smallParams+"steps = 1000\nstep_ms = 5000\n"))
	c.running = c.awaitProgress(id)
	c.ranks = c.testCluster.ranks(c.running)
	c.fillQueue(*queuedGangs)
	kinds := []struct {
		name string
		// fail takes a leader down. The returned function brings the agent back.
		fail func(agent string) (restore func())
	}{
		{"killed", func(agent string) func() {
			c.signal(agent, syscall.SIGKILL)
			return func() { c.controlAgent("start", agent) }
		}},
		{"frozen", func(agent string) func() {
			c.signal(agent, syscall.SIGSTOP)
			return func() {
				<-time.After(*pausedFor) // a fixed delay, so that the old leader stays frozen while the new one makes decisions
				c.signal(agent, syscall.SIGCONT)
			}
		}},
		{"shut down", func(agent string) func() {
			c.signal(agent, syscall.SIGTERM)
			return func() {
				c.controlAgent("stop", agent) // waits for the agent to exit
				c.controlAgent("start", agent)
			}
		}},
	}
	// Rotate through the kinds of failure, so that each meets the state that the previous kind left behind.
	durations := make(map[string][]time.Duration)
	for range *failoverRounds {
		for _, kind := range kinds {
			took := c.timeFailover(t, kind.fail)
			durations[kind.name] = append(durations[kind.name], took)
		}
	}
	for _, kind := range kinds {
		took := durations[kind.name]
		slices.Sort(took)
		t.Logf("leader %s %d times with %d gangs queued: the next decision was written after p50 %s, max %s", kind.name, len(took), *queuedGangs,
			took[(len(took)-1)/2].Round(time.Millisecond), took[len(took)-1].Round(time.Millisecond))
		if took[len(took)-1] > slowFailover {
			c.printAgentLogs()
		}
	}
	c.requireNothingLost(*queuedGangs)
}

// cancelEverything cancels all gangs, and waits until the cluster is idle.
func (c *failoverCluster) cancelEverything() {
	c.t.Helper()
	for {
		var all struct{ Gangs []ganginfo.Status }
		must(c.t, c.get("/v1/gangs", &all)) // live gangs are listed first
		if len(all.Gangs) == 0 || all.Gangs[0].State.Terminal() {
			break
		}
		for _, g := range all.Gangs {
			if !g.State.Terminal() {
				must(c.t, c.testCluster.post("/v1/gangs/"+string(g.ID)+"/cancel", "").err)
			}
		}
	}
	c.awaitIdle(laneIdle + waitTimeout)
}

func (c *failoverCluster) signal(agent string, s syscall.Signal) {
	c.t.Helper()
	pid, err := strconv.Atoi(c.controlAgent("pid", agent))
	must(c.t, err)
	must(c.t, syscall.Kill(pid, s))
}

// fillQueue submits gangs that must wait for the running gang's node.
func (c *failoverCluster) fillQueue(n int) {
	c.t.Helper()
	began := time.Now()
	for left := n; left > 0; {
		var file strings.Builder
		for range min(left, 50) {
			file.WriteString(gangFile("waiting", shape(16, 8, "checkpoint {}"), smallParams))
			left--
		}
		_, err := c.post(c.t.Context(), c.gangdURL, file.String())
		must(c.t, err)
	}
	c.t.Logf("%d gangs were accepted in %s", n, time.Since(began).Round(time.Millisecond))
}

func (c *failoverCluster) post(ctx context.Context, address, file string) ([]ganginfo.Status, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, address+"/v1/gangs", strings.NewReader(file))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/hcl")
	resp, err := c.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	var body struct{ Gangs []ganginfo.Status }
	if err := json.NewDecoder(resp.Body).Decode(&body); err != nil || resp.StatusCode != http.StatusCreated {
		return nil, fmt.Errorf("%s: %v", resp.Status, err)
	}
	return body.Gangs, nil
}

// leader returns the name of the agent that holds the lock, or "" if none does.
func (c *failoverCluster) leader() string {
	var holder struct{ Name string }
	if pair, _, err := c.consul().KV().Get("gangd/leader", nil); err == nil && pair != nil && pair.Session != "" {
		must(c.t, json.Unmarshal(pair.Value, &holder))
	}
	return holder.Name
}

// timeFailover takes the leader down, and returns how long the next one took to write a decision.
func (c *failoverCluster) timeFailover(t *testing.T, fail func(string) func()) time.Duration {
	t.Helper()
	var oldLeader string
	c.eventually(waitTimeout, "an agent leads", func() string {
		oldLeader = c.leader()
		if oldLeader == "" {
			return "no agent holds the lock"
		}
		return ""
	})
	var otherAgents []string
	for i := range 3 {
		if fmt.Sprint("gangd-", i) != oldLeader {
			otherAgents = append(otherAgents, c.addressOf(i))
		}
	}
	began := time.Now()
	restore := fail(oldLeader)
	decided := c.submitProbe(t, otherAgents)
	took := time.Since(began)
	t.Logf("leader %s failed; %s decided on gang %s after %s, and the gang is %s", oldLeader, c.leader(), decided.ID, took.Round(time.Millisecond), decided.State)
	restore()
	c.eventually(waitTimeout, "another agent leads", func() string {
		if now := c.leader(); now == oldLeader || now == "" {
			return fmt.Sprintf("%q leads", now)
		}
		return ""
	})
	c.requireSameRanks(c.running, c.ranks)
	return took
}

// submitProbe submits a small gang to each agent repeatedly, until one accepts it. The response comes after the next
// leader has written its decision on the gang.
func (c *failoverCluster) submitProbe(t *testing.T, agents []string) ganginfo.Status {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	accepted := make(chan ganginfo.Status, len(agents))
	for _, agent := range agents {
		go func() {
			for ctx.Err() == nil {
				tryCtx, cancelTry := context.WithTimeout(ctx, time.Second)
				found, err := c.post(tryCtx, agent, gangFile("probe", "gpus = 1\nestimate = \"10s\"\ncheckpoint {}", briefParams))
				cancelTry()
				if err == nil {
					accepted <- found[0]
					return
				}
				<-time.After(20 * time.Millisecond) // a fixed delay, because no event announces the next leader
			}
		}()
	}
	select {
	case s := <-accepted:
		return s
	case <-ctx.Done():
		t.Fatalf("no gang was accepted within %s", waitTimeout)
		panic("unreachable")
	}
}

// requireNothingLost requires that the queued gangs are still queued, the running gang is still in its first attempt,
// and each probe gang has run once.
func (c *failoverCluster) requireNothingLost(queued int) {
	c.t.Helper()
	c.eventually(5*waitTimeout, "the probe gangs end", func() string {
		waiting := 0
		unfinishedProbes := 0
		pairs, _, err := c.consul().KV().List("gangd/gangs/", nil)
		must(c.t, err)
		for _, pair := range pairs {
			r, err := gang.DecodeRecord(strings.TrimPrefix(pair.Key, "gangd/"), pair.Value)
			must(c.t, err)
			switch {
			case strings.HasPrefix(string(r.ID), "waiting-") && r.State == gang.Queued && r.Attempt == 0:
				waiting++
			case r.ID == c.running.ID && r.State == gang.Running && r.Attempt == 1:
			case strings.HasPrefix(string(r.ID), "probe-") && r.State == gang.Succeeded && r.Attempt == 1:
			case strings.HasPrefix(string(r.ID), "probe-") && !r.State.Terminal():
				unfinishedProbes++
			case strings.HasPrefix(string(r.ID), "waiting-"), strings.HasPrefix(string(r.ID), "probe-"), r.ID == c.running.ID:
				c.t.Fatalf("gang %s is %s at attempt %d, want it unaffected by the failovers: %s\n%+v", r.ID, r.State, r.Attempt, r.Why, r.Attempts)
			}
		}
		if waiting != queued {
			c.t.Fatalf("%d gangs are queued, want %d", waiting, queued)
		}
		if unfinishedProbes > 0 {
			return fmt.Sprintf("%d probe gangs have not finished", unfinishedProbes)
		}
		return ""
	})
	c.requireLanesOpenedOnce()
	c.requireSameRanks(c.running, c.ranks)
}

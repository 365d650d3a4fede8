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
)

var (
	queuedFlag = flag.Int("queued", 100, "how many gangs wait while leaders fail")
	falls      = flag.Int("falls", 1, "how many times a leader is killed, how many times it is stopped, and how many times it ends as it should")
	pausedFor  = flag.Duration("paused", 4*time.Second, "for how long a leader stays stopped after another one leads")
)

// slowTakeOver is one of which the agents' logs are to tell more.
const slowTakeOver = 5 * time.Second

// takeovers is a cluster of three agents in which many gangs wait, one runs, and
// there is room for small ones.
type takeovers struct {
	*testCluster
	running gang.Status
	ranks   []process
}

// takeOver has one leader after another fail, and measures how long it takes
// until the next one has written a decision.
func takeOver(t *testing.T, cluster *testCluster) {
	c := takeovers{testCluster: cluster}
	defer c.clears()
	id := c.submit(gangFile("running", shape(8, 8, `estimate = "10h"`, "checkpoint {}"), small+"steps = 1000\nstep_ms = 5000\n"))
	c.running = c.onTheWay(id)
	c.ranks = c.testCluster.ranks(c.running)
	c.fillQueue(*queuedFlag)
	ways := []struct {
		name string
		// fall takes a leader away; what it returns brings the agent back.
		fall func(agent string) (back func())
	}{
		{"killed", func(agent string) func() {
			c.signal(agent, syscall.SIGKILL)
			return func() { c.agent("start", agent) }
		}},
		{"stopped", func(agent string) func() {
			c.signal(agent, syscall.SIGSTOP)
			return func() {
				<-time.After(*pausedFor) // no condition: it is to sleep while others decide
				c.signal(agent, syscall.SIGCONT)
			}
		}},
		{"ended", func(agent string) func() {
			c.signal(agent, syscall.SIGTERM)
			return func() {
				c.agent("stop", agent) // which waits for its end
				c.agent("start", agent)
			}
		}},
	}
	// In rotation, so that each kind of failure meets what the previous kind left behind.
	durations := make(map[string][]time.Duration)
	for range *falls {
		for _, way := range ways {
			durations[way.name] = append(durations[way.name], c.fall(t, way.fall))
		}
	}
	for _, way := range ways {
		took := durations[way.name]
		slices.Sort(took)
		t.Logf("leader %s %d times with %d gangs queued: the next decision was written after p50 %s, max %s", way.name, len(took), *queuedFlag,
			took[(len(took)-1)/2].Round(time.Millisecond), took[len(took)-1].Round(time.Millisecond))
		if took[len(took)-1] > slowTakeOver {
			c.keepLogs()
		}
	}
	c.nothingLost(*queuedFlag)
}

// clears cancels all gangs.
func (c *takeovers) clears() {
	c.t.Helper()
	for {
		var all struct{ Gangs []gang.Status }
		must(c.t, c.get("/v1/gangs", &all)) // those that live come first
		if len(all.Gangs) == 0 || all.Gangs[0].State.Terminal() {
			break
		}
		for _, g := range all.Gangs {
			if !g.State.Terminal() {
				must(c.t, c.testCluster.post("/v1/gangs/"+string(g.ID)+"/cancel", "").err)
			}
		}
	}
	c.idle(laneIdle + patience)
}

func (c *takeovers) signal(agent string, s syscall.Signal) {
	c.t.Helper()
	pid, err := strconv.Atoi(c.agent("pid", agent))
	must(c.t, err)
	must(c.t, syscall.Kill(pid, s))
}

// fillQueue has gangs wait for the node that the running one holds.
func (c *takeovers) fillQueue(n int) {
	c.t.Helper()
	began := time.Now()
	for left := n; left > 0; {
		var file strings.Builder
		for range min(left, 50) {
			file.WriteString(gangFile("waiting", shape(16, 8, "checkpoint {}"), small))
			left--
		}
		_, err := c.post(c.t.Context(), c.gangd, file.String())
		must(c.t, err)
	}
	c.t.Logf("%d gangs were accepted in %s", n, time.Since(began).Round(time.Millisecond))
}

func (c *takeovers) post(ctx context.Context, address, file string) ([]gang.Status, error) {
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
	var answer struct{ Gangs []gang.Status }
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil || resp.StatusCode != http.StatusCreated {
		return nil, fmt.Errorf("%s: %v", resp.Status, err)
	}
	return answer.Gangs, nil
}

// leader names the agent that holds the lock; it is empty where none does.
func (c *takeovers) leader() string {
	var holder struct{ Name string }
	if pair, _, err := c.consul().KV().Get("gangd/leader", nil); err == nil && pair != nil && pair.Session != "" {
		must(c.t, json.Unmarshal(pair.Value, &holder))
	}
	return holder.Name
}

// fall takes the leader away and returns how long it was until the next one had
// written a decision.
func (c *takeovers) fall(t *testing.T, take func(string) func()) time.Duration {
	t.Helper()
	var old string
	c.eventually(patience, "an agent leads", func() string {
		old = c.leader()
		if old == "" {
			return "none does"
		}
		return ""
	})
	var others []string
	for i := range 3 {
		if fmt.Sprint("gangd-", i) != old {
			others = append(others, c.addressOf(i))
		}
	}
	began := time.Now()
	back := take(old)
	decided := c.probe(t, others)
	took := time.Since(began)
	t.Logf("%s fell, %s has decided on %s after %s: it is %s", old, c.leader(), decided.ID, took.Round(time.Millisecond), decided.State)
	back()
	c.eventually(patience, "the old leader follows", func() string {
		if now := c.leader(); now == old || now == "" {
			return fmt.Sprintf("%q leads", now)
		}
		return ""
	})
	c.sameRanks(c.running, c.ranks)
	return took
}

// probe submits a small gang to each of the agents until one of these has it accepted:
// the answer comes after the next leader has decided on it and written that.
func (c *takeovers) probe(t *testing.T, agents []string) gang.Status {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	accepted := make(chan gang.Status, len(agents))
	for _, agent := range agents {
		go func() {
			for ctx.Err() == nil {
				try, giveUp := context.WithTimeout(ctx, time.Second)
				found, err := c.post(try, agent, gangFile("probe", "gpus = 1\nestimate = \"10s\"\ncheckpoint {}", brief))
				giveUp()
				if err == nil {
					accepted <- found[0]
					return
				}
				<-time.After(20 * time.Millisecond) // no condition: nobody leads
			}
		}()
	}
	select {
	case s := <-accepted:
		return s
	case <-ctx.Done():
		t.Fatalf("no gang was accepted within %s", patience)
		panic("unreachable")
	}
}

// nothingLost: who waited waits still, who ran runs in its first attempt, and
// each gang that was placed since has run once.
func (c *takeovers) nothingLost(queued int) {
	c.t.Helper()
	c.eventually(5*patience, "the small gangs end", func() string {
		waiting := 0
		others := 0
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
				others++
			case strings.HasPrefix(string(r.ID), "waiting-"), strings.HasPrefix(string(r.ID), "probe-"), r.ID == c.running.ID:
				c.t.Fatalf("gang %s is %s at attempt %d: %s\n%+v", r.ID, r.State, r.Attempt, r.Why, r.Attempts)
			}
		}
		if waiting != queued {
			c.t.Fatalf("%d gangs wait, %d were accepted", waiting, queued)
		}
		if others > 0 {
			return fmt.Sprintf("%d are on their way", others)
		}
		return ""
	})
	c.openedOnce()
	c.sameRanks(c.running, c.ranks)
}

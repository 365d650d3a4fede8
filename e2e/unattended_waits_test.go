package e2e

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

const (
	// maxWaitBesideFreeGPUs covers an unaffected gang's time in the queue and its launch together.
	maxWaitBesideFreeGPUs = 5 * time.Second
	// failoverGrace is how long after a leader's death waits are ignored: the budget for a failover, plus the longest
	// that a node takes to find the new leader.
	failoverGrace = 15 * time.Second
	// quarantinedPerTenant is how many GPUs one tenant's results may take out of service.
	quarantinedPerTenant = 2
	watchInterval        = 250 * time.Millisecond
	reportedWaits        = 5
)

// observedWait is an uninterrupted period in which a gang has waited beside free GPUs.
type observedWait struct {
	since  time.Time
	lasted time.Duration
	// gang is the gang as it was last seen in this wait.
	gang client.Gang
	// reason is the last reason that gangd gave for keeping the gang queued.
	reason string
}

func (w observedWait) String() string {
	g := w.gang
	placed := "not placed"
	if g.State == client.Launching {
		placed = "launching since " + time.UnixMilli(g.Times.Decided).UTC().Format(time.TimeOnly)
	}
	if w.reason != "" {
		placed += "; queued for " + w.reason
	}
	return fmt.Sprintf("%s from %s, by %s in attempt %d, %s", w.lasted.Round(time.Millisecond), w.since.UTC().Format(time.TimeOnly), g.ID, g.Attempt, placed)
}

// waitWatch times waits beside free GPUs. It relies on the listings of gangs and GPUs, and on the faults that the
// test has injected. It does not trust a gang's wait code, a node's state or the metrics.
type waitWatch struct {
	*unattended
	// waitingSince and longest are keyed by gang ID.
	waitingSince map[string]time.Time
	longest      map[string]observedWait
	// queuedFor holds each gang's latest wait code and reason. They are used only in reports.
	queuedFor map[string]string
	// lostMember is the set of gangs that have had a member on a dead or booting node.
	lostMember map[string]bool

	// longestOutage is the longest time without a listing, apart from a failover.
	longestOutage time.Duration
	mostUnhealthy int
}

func newWaitWatch(u *unattended) *waitWatch {
	return &waitWatch{
		unattended: u, longest: make(map[string]observedWait), queuedFor: make(map[string]string), lostMember: make(map[string]bool),
	}
}

func (w *waitWatch) run(ctx context.Context) {
	pace := time.NewTicker(watchInterval)
	defer pace.Stop()
	lastSeen := time.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-pace.C:
		}
		gangs, gangsErr := w.activeGangs(ctx)
		now := time.Now()
		cluster, clusterErr := w.viewer.Cluster(ctx)
		if gangsErr != nil || clusterErr != nil {
			continue
		}
		facts := w.faults.get()
		if failoverEnds := facts.leaderKilled.Add(failoverGrace); lastSeen.Before(failoverEnds) {
			lastSeen = failoverEnds
			clear(w.waitingSince)
		}
		w.longestOutage = max(w.longestOutage, now.Sub(lastSeen))
		lastSeen = now
		w.observe(now, gangs, cluster.Nodes, facts)
		w.checkHealth(cluster.Nodes, facts)
	}
}

func (w *waitWatch) observe(now time.Time, gangs []client.Gang, nodes []client.NodeStatus, facts faultFacts) {
	free := freeGPUsOf(nodes, facts.deadNode)
	spare := free.total()
	for _, g := range gangs {
		if g.State == client.Queued && !free.fit(g) {
			spare -= g.GPUs // the gang may legitimately have reserved these GPUs
		}
	}
	waitingSince := make(map[string]time.Time)
	for _, g := range gangs {
		if hasMemberOn(g, facts.deadNode) {
			w.lostMember[g.ID] = true
		}
		if g.State == client.Queued {
			w.queuedFor[g.ID] = fmt.Sprintf("%s (%s), with free GPUs %v", g.Code, g.Reason, free)
		}
		couldStart := g.State == client.Queued && free.fit(g) && g.GPUs <= spare
		if w.affected(g, facts) || !couldStart && g.State != client.Launching {
			continue
		}
		since, waited := w.waitingSince[g.ID]
		if !waited {
			since = now
		}
		waitingSince[g.ID] = since
		if lasted := now.Sub(since); lasted > w.longest[g.ID].lasted {
			w.longest[g.ID] = observedWait{since, lasted, g, w.queuedFor[g.ID]}
		}
	}
	w.waitingSince = waitingSince
}

// affected reports whether a fault has hit the gang itself.
func (w *waitWatch) affected(g client.Gang, facts faultFacts) bool {
	return w.lostMember[g.ID] || isKind(g, divergingWork) || isKind(g, mountTrainingWork) && facts.hangs > 0
}

// checkHealth keeps gangd from passing the test by marking the free GPUs unhealthy. None of the faults breaks a GPU.
func (w *waitWatch) checkHealth(nodes []client.NodeStatus, facts faultFacts) {
	var unhealthy []string
	for _, n := range nodes {
		for _, gpu := range n.GPUs {
			if !gpu.Healthy && n.Name != facts.deadNode {
				unhealthy = append(unhealthy, fmt.Sprintf("GPU %d of %s: %s", gpu.Index, n.Name, gpu.Reason))
			}
		}
	}
	if len(unhealthy) <= w.mostUnhealthy {
		return
	}
	w.mostUnhealthy = len(unhealthy)
	if len(unhealthy) > quarantinedPerTenant*len(facts.diverged) {
		w.t.Errorf("the sweeps of %v have diverged, and %d GPUs are out of service: %q", facts.diverged, len(unhealthy), unhealthy)
	}
}

// report logs the longest waits, and fails the test if one is too long. Call it after run has returned.
func (w *waitWatch) report() {
	waits := slices.SortedFunc(maps.Values(w.longest), func(a, b observedWait) int { return cmp.Compare(b.lasted, a.lasted) })
	if len(waits) == 0 {
		w.t.Error("no gang was ever seen to wait or launch, so the watch cannot be working")
	}
	for i, wait := range waits {
		if wait.lasted > maxWaitBesideFreeGPUs {
			w.t.Errorf("too long a wait beside free GPUs: %s", wait)
		} else if i < reportedWaits {
			w.t.Logf("longest waits beside free GPUs, no. %d: %s", i+1, wait)
		}
	}
	if w.longestOutage > maxWaitBesideFreeGPUs {
		w.t.Errorf("apart from failovers, gangs and nodes could not be listed for %s", w.longestOutage.Round(time.Millisecond))
	}
	w.t.Logf("%d gangs were on a dead or booting node; at most %d GPUs of live nodes were out of service", len(w.lostMember), w.mostUnhealthy)
}

// freeGPUs holds, for each live node, the number of healthy GPUs that no gang uses.
type freeGPUs []int

func freeGPUsOf(nodes []client.NodeStatus, deadNode string) (free freeGPUs) {
	for _, n := range nodes {
		count := 0
		for _, gpu := range n.GPUs {
			if gpu.Healthy && gpu.Gang == "" && n.Name != deadNode {
				count++
			}
		}
		free = append(free, count)
	}
	return free
}

func (f freeGPUs) total() (sum int) {
	for _, count := range f {
		sum += count
	}
	return sum
}

// fit reports whether there is a separate node with enough free GPUs for each of a gang's members.
func (f freeGPUs) fit(g client.Gang) bool {
	placed := 0
	for _, count := range f {
		if count >= g.PerNode {
			placed += g.PerNode
		}
	}
	return placed >= g.GPUs
}

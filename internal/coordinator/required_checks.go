package coordinator

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/coordinator/checkgate"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const (
	checkSweepEvery = time.Minute
	firstCheckRetry = 15 * time.Second
	// replacedAfter is how long a GPU that no node shows keeps awaiting its check.
	replacedAfter = 7 * 24 * time.Hour
)

// CheckRefused reports that the gang of a DueCheck could not be submitted.
type CheckRefused struct {
	UUIDs []string
	Why   string
	Reply int
}

func (CheckRefused) input() {}

// requiredChecks withholds GPUs from the engine until a check gang has succeeded on them. The engine
// considers them unhealthy, so it holds those gangs, and they are placed here.
type requiredChecks struct {
	*env
	nodes *nodes.Registry
	lanes *lanePool
	gate  *checkgate.Gate

	changed map[string]bool    // IDs of the nodes that have changed in this step
	gangs   map[gang.ID]*entry // the checks whose outcome has not been applied
	swept   time.Time
}

func newRequiredChecks(e *env, registry *nodes.Registry, lanes *lanePool) *requiredChecks {
	return &requiredChecks{
		env: e, nodes: registry, lanes: lanes, gate: checkgate.New(&e.writes, e.cfg.RequiredCheck.On),
		changed: make(map[string]bool), gangs: make(map[gang.ID]*entry),
	}
}

func (g *entry) isCheck() bool { return len(g.spec.Checks) > 0 }

func (r *requiredChecks) track(g *entry) {
	if g.isCheck() && !g.rec.State.Terminal() {
		r.gangs[g.rec.ID] = g
	}
}

func (r *requiredChecks) require(trigger check.Trigger, uuids []string) {
	r.gate.Require(trigger, uuids, r.now)
	r.nodes.Refresh(uuids)
}

func (r *requiredChecks) nodeChanged(id string) {
	if r.gate.Requires(check.OnJoin) {
		r.changed[id] = true
	}
}

// withholdNew must run before the engine decides, so that no gang starts on a GPU that has just joined.
func (r *requiredChecks) withholdNew() {
	if len(r.changed) == 0 {
		return
	}
	for _, id := range sortedIDs(r.changed) {
		if n := r.engine.Cluster().Node(id); n != nil {
			r.leaveRoom(usual)
			uuids := make([]string, len(n.GPUs))
			for i, gpu := range n.GPUs {
				uuids[i] = gpu.UUID
			}
			r.nodes.Refresh(r.gate.Observe(id, uuids, func(uuid string) bool { return r.lanes.holder(uuid) != nil }, r.now))
		}
	}
	clear(r.changed)
}

// checkable reports whether only its required check keeps a GPU out of service.
func (r *requiredChecks) checkable(gpu cluster.GPU) bool {
	why, awaits := r.gate.Reason(gpu.UUID)
	return awaits && gpu.Reason == why
}

// withholdsAll reports whether a node has checkable GPUs, and no healthy one.
func (r *requiredChecks) withholdsAll(n *cluster.Node) bool {
	return slices.ContainsFunc(n.GPUs, r.checkable) && !slices.ContainsFunc(n.GPUs, func(gpu cluster.GPU) bool { return gpu.Healthy })
}

// runRequiredChecks starts the checks that can run, and applies the outcome of those that have ended.
func (c *Core) runRequiredChecks() {
	if !c.deciding() {
		return
	}
	r := c.checks
	for _, id := range sortedIDs(r.gangs) {
		c.leaveRoom(usual)
		switch g := r.gangs[id]; {
		case g.rec.State.Terminal():
			r.conclude(g)
		case g.rec.State == gang.Queued:
			c.startCheck(g)
		}
	}
	r.sweep()
}

func (c *Core) startCheck(g *entry) {
	n, indexes := c.checks.target(g)
	if len(indexes) < len(g.spec.Checks) {
		delete(c.checks.gangs, g.rec.ID) // the remaining GPUs are due again at once
		c.endQueued(g, gang.Cancelled, "not all of its GPUs still await a check")
		return
	}
	if !g.inEngine || g.rec.Held || c.checks.obstacle(g, n, indexes) != "" {
		for _, pin := range g.spec.Pins { // no download is planned for a held gang
			c.caches.Tree().Want(c.now, n.ID, pin.Digest, pin.Bytes)
		}
		return
	}
	place := gang.Placement{{Node: n.ID, GPUs: indexes}}
	c.queue.dequeue(g)
	if err := c.engine.tell(scheduler.Adopt{Gang: c.estimator.forEngine(g), Placement: place, Held: []int{0}, Began: c.now}); err != nil {
		c.fault("place required check %s: %w", g.rec.ID, err)
		c.endQueued(g, gang.Failed, err.Error())
		return
	}
	c.launch(scheduler.Start{ID: g.rec.ID, Attempt: g.rec.Attempt + 1, Placement: place})
}

// target returns the node of a check, and the indexes of those of its GPUs that are checkable.
func (r *requiredChecks) target(g *entry) (n *cluster.Node, indexes []int) {
	if n = r.engine.Cluster().Node(r.nodes.Current(g.spec.Checks)); n == nil {
		return nil, nil
	}
	for _, gpu := range n.GPUs {
		if slices.Contains(g.spec.Checks, gpu.UUID) && r.checkable(gpu) {
			indexes = append(indexes, gpu.Index)
		}
	}
	return n, indexes
}

// obstacle says what a queued check waits for, or returns "".
func (r *requiredChecks) obstacle(g *entry, n *cluster.Node, indexes []int) string {
	switch {
	case n == nil:
		return "its node is gone"
	case !n.Schedulable:
		return fmt.Sprintf("node %s is %s", n.Name, n.State)
	case n.Used()&cluster.MaskOf(indexes) != 0:
		return "its GPUs are in use"
	case !n.Fits(cluster.Free, g.spec.MemberNeed):
		return fmt.Sprintf("node %s has too little free CPU or memory", n.Name)
	}
	if set := r.templateNodes.sets[templateSetName(g.rec.Template)]; set != nil && set.unmet[n.ID] != "" {
		return fmt.Sprintf("node %s does not meet template %s's %s", n.Name, g.rec.Template, set.unmet[n.ID])
	}
	for _, pin := range g.spec.Pins {
		if state, _ := r.caches.Tree().State(r.now, n.ID, pin.Digest); state != weights.Ready {
			return fmt.Sprintf("node %s has not downloaded %s", n.Name, pin)
		}
	}
	return ""
}

func (r *requiredChecks) conclude(g *entry) {
	delete(r.gangs, g.rec.ID)
	if g.rec.State == gang.Succeeded && g.rec.CheckpointError == "" {
		r.note("required check passed", "gang", g.rec.ID, "node", g.spec.Nodes)
		r.gate.Pass(g.spec.Checks, time.UnixMilli(g.rec.Times.Decided))
	} else {
		why := cmp.Or(g.rec.Why, g.rec.CheckpointError)
		r.note("required check did not pass", "gang", g.rec.ID, "node", g.spec.Nodes, "why", why)
		r.gate.Fail(g.spec.Checks, clip(fmt.Sprintf("gang %s: %s", g.rec.ID, why)), gang.Millis(r.now.Add(r.retryDelay(g))))
	}
	r.nodes.Refresh(g.spec.Checks)
}

// retryDelay is as long as the GPUs have waited so far, so it doubles up to the interval.
func (r *requiredChecks) retryDelay(g *entry) time.Duration {
	rec, _ := r.gate.Awaits(g.spec.Checks[0])
	return min(max(r.now.Sub(time.UnixMilli(rec.Since)), firstCheckRetry), r.cfg.RequiredCheck.Interval)
}

func (r *requiredChecks) refused(in CheckRefused) {
	r.gate.Fail(in.UUIDs, clip(in.Why), 0)
	r.nodes.Refresh(in.UUIDs)
	r.act(Answer{Reply: in.Reply})
}

// sweep forgets removed nodes and replaced GPUs.
func (r *requiredChecks) sweep() {
	if r.now.Sub(r.swept).Abs() < checkSweepEvery {
		return
	}
	r.swept = r.now
	r.gate.Forget(func(rec checkgate.Record) bool {
		if rec.Node != "" {
			return r.engine.Cluster().Node(rec.Node) == nil
		}
		return len(r.nodes.Showing(rec.GPU)) == 0 && r.now.Sub(time.UnixMilli(rec.Since)) >= replacedAfter
	})
}

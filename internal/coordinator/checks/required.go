package checks

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/coordinator/caches"
	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/health"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/nodesets"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const (
	checkSweepEvery = time.Minute
	firstCheckRetry = 15 * time.Second
	// replacedAfter is how long a GPU that no node lists keeps awaiting its check. After that, the GPU is assumed to
	// have been replaced.
	replacedAfter = 7 * 24 * time.Hour
)

// Required withholds GPUs from the engine until a check gang has succeeded on them. The engine considers those GPUs
// unhealthy, and would never place a gang on them. Check gangs are therefore held in the engine's queue, and Required
// places them itself.
type Required struct {
	step          *step.Step
	engine        *feed.Engine
	lanes         *lanes.Index
	nodes         *nodes.Registry
	caches        *caches.Caches
	templateNodes *nodesets.Constrained

	interval time.Duration
	gate     *health.Gate
	judge    *health.Judge

	changed map[string]bool         // IDs of the nodes that have changed in this step
	pending map[gang.ID]*gangs.Gang // the check gangs whose outcome has not been applied
	sweptAt time.Time
}

// NewRequired returns a Required that repeats a failed check at least once per interval.
func NewRequired(s *step.Step, engine *feed.Engine, allLanes *lanes.Index, registry *nodes.Registry, cached *caches.Caches, sets *nodesets.Constrained,
	interval time.Duration, gate *health.Gate, judge *health.Judge) *Required {
	return &Required{
		step: s, engine: engine, lanes: allLanes, nodes: registry, caches: cached, templateNodes: sets, interval: interval, gate: gate, judge: judge,
		changed: make(map[string]bool), pending: make(map[gang.ID]*gangs.Gang),
	}
}

// Track starts tracking a gang if it is an unfinished check.
func (r *Required) Track(g *gangs.Gang) {
	if g.IsCheck() && !g.State().Terminal() {
		r.pending[g.ID()] = g
	}
}

// Require withholds GPUs until they pass a check, if the trigger is configured.
func (r *Required) Require(trigger check.Trigger, uuids []string) {
	r.gate.Require(trigger, uuids, r.step.Now())
	r.nodes.Refresh(uuids)
}

// HandleNodeChange queues a node for WithholdNew.
func (r *Required) HandleNodeChange(id string) {
	if r.gate.Requires(check.OnJoin) {
		r.changed[id] = true
	}
}

// WithholdNew requires a check of the new GPUs of changed nodes. It must run before the engine decides, so that no
// gang starts on a GPU that has just joined.
func (r *Required) WithholdNew() {
	if len(r.changed) == 0 {
		return
	}
	for _, id := range step.SortedKeys(r.changed) {
		if n := r.engine.Cluster().Node(id); n != nil {
			r.step.Reserve()
			uuids := make([]string, len(n.GPUs))
			for i, gpu := range n.GPUs {
				uuids[i] = gpu.UUID
			}
			r.nodes.Refresh(r.gate.Observe(id, uuids, func(uuid string) bool { return r.lanes.Holder(uuid) != nil }, r.step.Now()))
		}
	}
	clear(r.changed)
}

// Checkable reports whether only its required check keeps a GPU out of service.
func (r *Required) Checkable(gpu cluster.GPU) bool {
	why, awaits := r.gate.Reason(gpu.UUID)
	return awaits && gpu.Reason == why
}

// WithholdsAll reports whether a node has checkable GPUs, and no healthy one.
func (r *Required) WithholdsAll(n *cluster.Node) bool {
	return slices.ContainsFunc(n.GPUs, r.Checkable) && !slices.ContainsFunc(n.GPUs, func(gpu cluster.GPU) bool { return gpu.Healthy })
}

// Run starts the checks that can run, and applies the outcome of those that have ended.
func (r *Required) Run(start func(*gangs.Gang, gang.Placement), end func(*gangs.Gang, gang.State, string)) {
	if !r.step.Deciding() {
		return
	}
	for _, id := range step.SortedKeys(r.pending) {
		r.step.Reserve()
		switch g := r.pending[id]; {
		case g.State().Terminal():
			r.conclude(g)
		case g.State() == gang.Queued:
			r.tryStart(g, start, end)
		}
	}
	r.sweep()
}

func (r *Required) tryStart(g *gangs.Gang, start func(*gangs.Gang, gang.Placement), end func(*gangs.Gang, gang.State, string)) {
	n, indexes := r.target(g)
	if len(indexes) < len(g.Spec().Checks) {
		delete(r.pending, g.ID()) // the remaining GPUs are due again immediately
		end(g, gang.Cancelled, "not all of its GPUs still await a check")
		return
	}
	if !g.InEngine() || g.Held() || r.obstacle(g, n, indexes) != "" {
		for _, pin := range g.Spec().Pins { // order the downloads here, because none is planned for a held gang
			r.caches.RequestDownload(r.step.Now(), n.ID, pin)
		}
		return
	}
	start(g, gang.Placement{{Node: n.ID, GPUs: indexes}})
}

// target returns the node of a check, and the indexes of the check's GPUs that are checkable.
func (r *Required) target(g *gangs.Gang) (n *cluster.Node, indexes []int) {
	n = r.engine.Cluster().Node(r.nodes.LiveNodeWithGPUs(g.Spec().Checks))
	if n == nil {
		return nil, nil
	}
	for _, gpu := range n.GPUs {
		if slices.Contains(g.Spec().Checks, gpu.UUID) && r.Checkable(gpu) {
			indexes = append(indexes, gpu.Index)
		}
	}
	return n, indexes
}

// obstacle returns what a queued check is waiting for, or "".
func (r *Required) obstacle(g *gangs.Gang, n *cluster.Node, indexes []int) string {
	switch {
	case n == nil:
		return "its node is gone"
	case !n.Schedulable:
		return fmt.Sprintf("node %s is %s", n.Name, n.State)
	case n.Used()&cluster.MaskOf(indexes) != 0:
		return "its GPUs are in use"
	case !n.Fits(cluster.Free, g.Spec().MemberNeed):
		return fmt.Sprintf("node %s has too little free CPU or memory", n.Name)
	}
	if set := r.templateNodes.TemplateSet(g.Template()); set != nil && set.Unmet(n.ID) != "" {
		return fmt.Sprintf("node %s does not meet template %s's %s", n.Name, g.Template(), set.Unmet(n.ID))
	}
	for _, pin := range g.Spec().Pins {
		if lacks := r.templateNodes.MissingFeature(n.ID, pin); lacks != "" {
			return fmt.Sprintf("node %s lacks the %s", n.Name, lacks)
		}
		if state, _ := r.caches.Tree().State(r.step.Now(), n.ID, pin.Digest); state != weights.Ready {
			return fmt.Sprintf("node %s has not downloaded %s", n.Name, pin)
		}
	}
	return ""
}

func (r *Required) conclude(g *gangs.Gang) {
	delete(r.pending, g.ID())
	if g.State() == gang.Succeeded && g.CheckpointError() == "" {
		r.step.Log("required check passed", "gang", g.ID(), "node", g.Spec().Nodes)
		r.gate.RecordPass(g.Spec().Checks, time.UnixMilli(g.Times().Decided))
	} else {
		why := cmp.Or(g.Why(), g.CheckpointError())
		r.step.Log("required check did not pass", "gang", g.ID(), "node", g.Spec().Nodes, "why", why)
		r.judge.CheckFailed(g.Spec().Checks, step.Clip(fmt.Sprintf("gang %s: %s", g.ID(), why)), gang.Millis(r.step.Now().Add(r.retryDelay(g))))
		if g.State() == gang.Failed && g.Times().Started != 0 {
			r.gate.RecordFailure(g.Spec().Checks, r.step.Now())
		}
	}
	r.nodes.Refresh(g.Spec().Checks)
}

// retryDelay returns the delay before a failed check is repeated. It equals the time that the GPUs have waited so
// far, so it doubles with each failure, up to the configured interval.
func (r *Required) retryDelay(g *gangs.Gang) time.Duration {
	rec, _ := r.gate.Awaits(g.Spec().Checks[0])
	return min(max(r.step.Now().Sub(time.UnixMilli(rec.Since)), firstCheckRetry), r.interval)
}

// RecordRefusal records that a due check could not be submitted.
func (r *Required) RecordRefusal(in msg.CheckRefused) {
	r.judge.CheckFailed(in.UUIDs, step.Clip(in.Why), 0)
	r.step.Reply(in.Reply, nil)
}

// sweep deletes the records of removed nodes and replaced GPUs.
func (r *Required) sweep() {
	if r.step.Now().Sub(r.sweptAt).Abs() < checkSweepEvery {
		return
	}
	r.sweptAt = r.step.Now()
	r.gate.DeleteFunc(func(rec check.Record) bool {
		if rec.Node != "" {
			return r.engine.Cluster().Node(rec.Node) == nil
		}
		return len(r.nodes.NodesWithGPU(rec.GPU)) == 0 && r.step.Now().Sub(time.UnixMilli(rec.Since)) >= replacedAfter
	})
}

// DueChecks lists the checks to submit: at most one for each node that is in service and has no pending check.
func (r *Required) DueChecks() (due []msg.DueCheck) {
	if r.gate.Empty() || !r.step.Deciding() {
		return nil
	}
	checking := r.pendingByNode()
	for _, n := range r.engine.Cluster().Nodes() {
		check := msg.DueCheck{Node: n.Name}
		for _, gpu := range n.GPUs {
			if rec, _ := r.gate.Awaits(gpu.UUID); r.Checkable(gpu) && rec.RetryAt <= gang.Millis(r.step.Now()) && r.lanes.Holder(gpu.UUID) == nil {
				check.UUIDs = append(check.UUIDs, gpu.UUID)
			}
		}
		if len(check.UUIDs) > 0 && n.Schedulable && checking[n.ID] == nil {
			due = append(due, check)
		}
	}
	return due
}

// pendingByNode returns the unfinished checks, keyed by node ID.
func (r *Required) pendingByNode() map[string]*gangs.Gang {
	out := make(map[string]*gangs.Gang, len(r.pending))
	for _, id := range step.SortedKeys(r.pending) {
		out[r.nodes.LiveNodeWithGPUs(r.pending[id].Spec().Checks)] = r.pending[id]
	}
	return out
}

// WaitReason returns the wait reason of a queued check.
func (r *Required) WaitReason(g *gangs.Gang) ganginfo.WaitReason {
	n, indexes := r.target(g)
	if why := r.obstacle(g, n, indexes); why != "" {
		return ganginfo.WaitReason{Code: client.WaitHeld, Detail: "the required check cannot start: " + why}
	}
	return ganginfo.WaitReason{Code: client.WaitHeld, Detail: "the required check is about to start"}
}

// Conditions reports each node whose check has failed, or has not started within the interval.
func (r *Required) Conditions() (out []ganginfo.Condition) {
	if r.gate.Empty() {
		return nil
	}
	interval := r.interval
	checking := r.pendingByNode()
	for _, n := range r.engine.Cluster().Nodes() {
		var indexes []int
		var problems []string
		for _, gpu := range n.GPUs {
			if rec, _ := r.gate.Awaits(gpu.UUID); r.Checkable(gpu) {
				indexes = append(indexes, gpu.Index)
				if rec.Failure != "" {
					problems = append(problems, rec.Failure)
				}
			}
		}
		if g := checking[n.ID]; g != nil && g.State() == gang.Queued && r.step.Now().Sub(time.UnixMilli(g.Accepted())) >= interval {
			problems = slices.Insert(problems, 0, fmt.Sprintf("gang %s: %s", g.ID(), r.WaitReason(g).Detail))
		}
		if len(problems) > 0 {
			out = append(out, ganginfo.Condition{
				Where:   n.Name,
				Problem: fmt.Sprintf("GPUs %v have not passed the required check: %s", indexes, problems[0]),
				Remedy: fmt.Sprintf("correct the cause; a failed check repeats at least every %s. "+
					"To check the other GPUs without a faulty one, run `gangd quarantine -start UUID`", interval),
			})
		}
	}
	return out
}

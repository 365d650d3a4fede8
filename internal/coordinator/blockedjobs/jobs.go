// Package blockedjobs keeps idle lanes from starving ordinary Nomad jobs: it chooses the idle lanes to close when
// Nomad cannot place such a job.
package blockedjobs

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/nodesets"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/gang/gpumodel"
	"github.com/gangd/gangd/internal/nomad/feasibility"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const (
	// checkInterval is how often the tracker checks whether idle lanes block a job.
	checkInterval = 10 * time.Second
	// blockedJobsTTL is how long a list of blocked jobs stays valid. It is longer than the interval at which the
	// Nomad adapter repeats the list.
	blockedJobsTTL = 90 * time.Second
	// maxIdleLaneChecks limits the groups that one call to Conditions examines, because each group visits every node.
	maxIdleLaneChecks = 5
)

// Tracker holds the task groups that Nomad cannot place, and chooses the idle lanes to close for them.
type Tracker struct {
	step          *step.Step
	engine        *feed.Engine
	lanes         *lanes.Index
	templateNodes *nodesets.Constrained

	groups  []msg.BlockedGroup
	expires time.Time
	// nextGroup is the index of the next group to examine. Only one is examined per tick, because examining a group
	// visits every node.
	nextGroup int
	nextAt    time.Time
}

// New returns a Tracker without blocked jobs.
func New(s *step.Step, engine *feed.Engine, allLanes *lanes.Index, sets *nodesets.Constrained) *Tracker {
	return &Tracker{step: s, engine: engine, lanes: allLanes, templateNodes: sets}
}

// Set replaces the blocked task groups. They expire unless the list is repeated.
func (t *Tracker) Set(groups []msg.BlockedGroup) {
	if len(t.groups) == 0 {
		t.nextGroup = 0
		t.nextAt = t.step.Now()
	}
	t.groups = groups
	t.expires = t.step.Now().Add(blockedJobsTTL)
}

// YieldIdleLanes closes idle lanes if that lets Nomad place a blocked group. Each call examines at most one group.
func (t *Tracker) YieldIdleLanes(closeIdle func(l *lanes.Lane, why string)) {
	if t.step.Now().After(t.expires) {
		t.groups = nil
	}
	if len(t.groups) == 0 || !t.step.Deciding() || t.step.Now().Before(t.nextAt) {
		return
	}
	if t.nextGroup >= len(t.groups) {
		t.nextGroup = 0
		t.nextAt = t.step.Now().Add(checkInterval)
		return
	}
	group := &t.groups[t.nextGroup]
	t.nextGroup++
	for _, l := range t.victims(group) {
		closeIdle(l, fmt.Sprintf("yielded to blocked Nomad job %s", group.Job))
	}
}

// victims returns the lanes to close so that the group's allocations fit, one allocation per node. It picks the nodes
// on which the fewest lanes must close. Nodes that already have capacity therefore come first. That keeps a job that
// is blocked for another reason from emptying one node after another.
func (t *Tracker) victims(group *msg.BlockedGroup) []*lanes.Lane {
	idle := make(map[string][]*lanes.Lane)
	busyMiB := make(map[string]int)
	for _, l := range t.lanes.All() {
		switch {
		case l.Gang() != "" && !l.Freed():
			busyMiB[l.Node()] += l.Need().MemoryMiB
		case l.Gang() == "" && l.State() == gang.LaneIdle:
			idle[l.Node()] = append(idle[l.Node()], l)
		}
	}
	if len(idle) == 0 || group.Count <= 0 {
		return nil
	}
	var options [][]*lanes.Lane
	checker := group.Requirements.Compile()
	for _, n := range t.engine.Cluster().Nodes() {
		properties := t.templateNodes.Node(n.ID)
		if properties == nil || !n.Schedulable || checker.Unmet(properties) != "" || group.MissingDevice(properties) != nil {
			continue
		}
		if lanes, fits := t.victimsOn(n, group, idle[n.ID], busyMiB[n.ID]); fits {
			options = append(options, lanes)
		}
	}
	slices.SortStableFunc(options, func(x, y []*lanes.Lane) int { return cmp.Compare(len(x), len(y)) })
	return slices.Concat(options[:min(len(options), group.Count)]...)
}

// victimsOn returns the idle lanes that must close for one allocation to fit on a node. It keeps the most recently used lanes.
// busyMiB is the memory of the node's lanes that have a gang.
func (t *Tracker) victimsOn(n *cluster.Node, group *msg.BlockedGroup, idle []*lanes.Lane, busyMiB int) (victims []*lanes.Lane, fits bool) {
	// The engine counts the resources of idle lanes as free, and also the memory by which a busy lane has grown.
	left := n.Remaining(cluster.Free)
	left.MemoryMiB = min(left.MemoryMiB, n.Remaining(cluster.Usable).MemoryMiB-busyMiB)
	gpus := n.Free().Count() - group.GPUs()
	if gpus < 0 || !n.Accommodates(left, group.Need) {
		return nil, false
	}
	slices.SortStableFunc(idle, func(x, y *lanes.Lane) int { return y.IdleUntil().Compare(x.IdleUntil()) })
	for _, l := range idle {
		placement := t.templateNodes.Placement(l.Template())
		after := left.Minus(n.Cost(cmp.Or(l.Need(), new(gang.Overrides).ScaleNeed(placement.Need, placement.NeedPerGPU, len(l.GPUs())))))
		if len(l.GPUs()) <= gpus && n.Accommodates(after, group.Need) {
			left = after
			gpus -= len(l.GPUs())
		} else {
			victims = append(victims, l)
		}
	}
	return victims, true
}

// Conditions reports the ordinary jobs that Nomad cannot place because of gangd.
func (t *Tracker) Conditions() []ganginfo.Condition {
	return slices.Concat(t.blockedByIdleLanes(), t.blockedByGrouping())
}

func (t *Tracker) blockedByIdleLanes() (out []ganginfo.Condition) {
	for i := range min(len(t.groups), maxIdleLaneChecks) {
		group := &t.groups[i]
		if lanes := t.victims(group); len(lanes) > 0 {
			out = append(out, ganginfo.Condition{
				Where: "nomad",
				Problem: fmt.Sprintf("job %s in namespace %s is blocked by idle lanes on nodes such as %s",
					group.Job, group.Namespace, t.engine.Cluster().Node(lanes[0].Node()).Name),
				Remedy: fmt.Sprintf("wait: gangd closes such lanes every %s", checkInterval),
			})
		}
	}
	return out
}

// blockedByGrouping reports the jobs that cannot run on gangd's nodes only because of the device plugin's grouping setting.
func (t *Tracker) blockedByGrouping() (out []ganginfo.Condition) {
	for _, group := range t.groups {
		if group.Exhausted || group.GPUs() == 0 {
			continue
		}
		checker := group.Requirements.Compile()
		for _, n := range t.engine.Cluster().Nodes() {
			properties := t.templateNodes.Node(n.ID)
			if properties == nil || checker.Unmet(properties) != "" {
				continue
			}
			d := group.MissingDevice(properties)
			shared := feasibility.Device{Name: "nvidia/gpu/" + gpumodel.Base(n.Model), Count: len(n.GPUs)}
			if d == nil || !shared.Satisfies(*d) && d.Name != "gangd/gpu" {
				continue
			}
			out = append(out, ganginfo.Condition{
				Where: "nomad",
				Problem: fmt.Sprintf("job %s in namespace %s is blocked: it asks for %d of device %q, which no device group of nodes such as %s offers",
					group.Job, group.Namespace, d.Count, d.Name, n.Name),
				Remedy: `set grouping = "shared" in gangd-device's config (Nomad 1.6.2 or later), and ask for "nvidia/gpu"; with grouping = "gpu" a job can only ask for one "gpu"`,
			})
			break
		}
	}
	return out
}

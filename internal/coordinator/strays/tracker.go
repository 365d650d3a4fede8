// Package strays tracks the lanes that run in Nomad but have no record.
package strays

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Tracker tracks the lanes that have no record. There are two kinds:
//
//   - A foreign lane belongs to another installation, and is left alone.
//   - An orphan belongs to this installation. It appears after the restore of an older snapshot, for example,
//     and is purged once it has no work.
//
// A node with a live lane of either kind takes no gangs.
type Tracker struct {
	step   *step.Step
	engine *feed.Engine
	gangs  *gangs.Index
	lanes  *lanes.Index

	lease time.Duration
	// refresh reports nodes to the engine again.
	refresh func(nodes []string)

	installation gang.Installation
	listed       bool // Nomad has listed its jobs in this term
	orphans      map[gang.LaneID]*orphan
	nodeOf       map[gang.LaneID]string // the node of each lane that Nomad runs
	onNode       map[string]map[gang.LaneID]bool
	purging      map[gang.LaneID]strayPurge
}

// orphan is a lane of this installation that has no record, and may hold work.
type orphan struct {
	job string // empty unless Nomad runs the lane
	// keeper, run and submission are set once a keeper has reported that it is busy.
	keeper     msg.Keeper
	run        msg.Run
	submission string
	// paused is true if the lane's ranks are frozen. They are never resumed, because a later attempt may have run.
	paused bool
	// silentSince is zero while the keeper is connected.
	silentSince time.Time
}

type strayPurge struct {
	job string
	// retryAt is when to retry. It is zero while a call is in flight.
	retryAt time.Time
}

// New returns a Tracker that treats the lanes with the given installation's prefix as its own.
func New(t *step.Step, engine *feed.Engine, allGangs *gangs.Index, allLanes *lanes.Index, lease time.Duration, refresh func(nodes []string),
	installation gang.Installation) *Tracker {
	return &Tracker{
		step: t, engine: engine, gangs: allGangs, lanes: allLanes, lease: lease, refresh: refresh, installation: installation,
		orphans: make(map[gang.LaneID]*orphan), nodeOf: make(map[gang.LaneID]string), onNode: make(map[string]map[gang.LaneID]bool),
		purging: make(map[gang.LaneID]strayPurge),
	}
}

// owns reports whether a lane without a record has this installation's prefix, or had a record in this term.
func (t *Tracker) owns(id gang.LaneID) bool {
	_, deleted := t.lanes.RecentlyDeleted(id)
	_, purging := t.purging[id]
	return id.Installation() == t.installation || deleted || purging || t.orphans[id] != nil
}

// Observe applies the state of the job of a lane that has no record.
func (t *Tracker) Observe(j msg.LaneJob) {
	_, deleted := t.lanes.RecentlyDeleted(j.Lane)
	switch {
	case !t.owns(j.Lane) && j.Live():
		t.place(j.Lane, j.Node)
	case !t.owns(j.Lane):
		t.untrack(j.Lane)
	case t.isDuplicate(j):
	case j.Live() && !deleted:
		o := t.ensureOrphan(j.Lane)
		known := o.job != ""
		o.job = j.Job
		t.place(j.Lane, j.Node)
		if !known {
			t.review(j.Lane)
		}
	default:
		t.purge(j.Lane, j.Job)
	}
}

// isDuplicate reports whether a job event is about a second allocation of a busy orphan.
func (t *Tracker) isDuplicate(j msg.LaneJob) bool {
	o := t.orphans[j.Lane]
	return o != nil && o.job != "" && o.keeper != msg.Keeper{} && j.Allocation != "" && j.Allocation != o.keeper.Allocation
}

// Tracks reports whether a lane is a known orphan or foreign lane.
func (t *Tracker) Tracks(id gang.LaneID) bool {
	_, placed := t.nodeOf[id]
	return placed || t.orphans[id] != nil
}

// Prune drops the lanes that are missing from Nomad's complete list.
func (t *Tracker) Prune(listed map[gang.LaneID]bool) {
	t.listed = true
	for _, id := range slices.Concat(step.SortedKeys(t.nodeOf), step.SortedKeys(t.orphans)) {
		if !listed[id] {
			t.HandleJobStopped(id)
		}
	}
}

// HandleJobStopped handles a lane whose job was stopped.
func (t *Tracker) HandleJobStopped(id gang.LaneID) { t.stop(id, "its Nomad job was stopped") }

func (t *Tracker) ensureOrphan(id gang.LaneID) *orphan {
	if t.orphans[id] == nil {
		t.orphans[id] = new(orphan)
	}
	return t.orphans[id]
}

// Admit handles an admission request from the keeper of a lane that has no record.
func (t *Tracker) Admit(in msg.KeeperAdmit) {
	if !t.owns(in.Lane) {
		return // the link server rejects a foreign keeper
	}
	_, deleted := t.lanes.RecentlyDeleted(in.Lane)
	_, purging := t.purging[in.Lane]
	if in.State == msg.KeeperBusy && !deleted && !purging {
		o := t.ensureOrphan(in.Lane)
		o.keeper = in.Keeper
		o.run = in.Run
		o.submission = in.Submission
		o.silentSince = time.Time{}
		t.review(in.Lane)
		return
	}
	const why = "unknown lane: it was closed, or its record is missing from Consul"
	t.step.AddAction(msg.RefuseLane{To: in.Keeper, Reason: why})
	// The refused keeper may be a second allocation. The orphan must then keep running.
	if o := t.orphans[in.Lane]; o != nil && (o.keeper == in.Keeper || o.keeper == msg.Keeper{} && in.State != msg.KeeperNew) {
		o.keeper = msg.Keeper{}
		t.stop(in.Lane, why)
	}
}

// review admits an orphan once both its keeper and Nomad have reported it, so that its run can finish.
func (t *Tracker) review(id gang.LaneID) {
	switch o := t.orphans[id]; {
	case o.keeper == msg.Keeper{}:
	case t.Superseded(o.run) || t.isReplaced(o):
		t.stop(id, "its attempt is over")
	case o.job != "":
		t.step.Log("leaving a lane without a record running; `gangd doctor -fix` stops it", "lane", id, "gang", o.run.Gang, "attempt", o.run.Attempt)
		t.step.AddAction(msg.AdmitLane{To: o.keeper})
	case t.listed:
		t.HandleJobStopped(id)
	}
}

// Superseded reports whether the records rule out a run. They do if they place that attempt or a later one in other
// lanes, or if its gang was cancelled.
func (t *Tracker) Superseded(r msg.Run) bool {
	g := t.gangs.Get(r.Gang)
	return g != nil && (g.Attempt() >= r.Attempt || g.State() == gang.Cancelled)
}

// ObserveReport handles a report from the keeper of an orphan, and ignores all others.
func (t *Tracker) ObserveReport(in msg.KeeperReport) {
	id := in.Sender().Lane
	o := t.orphans[id]
	if o == nil || o.keeper != in.Sender() {
		return
	}
	switch in := in.(type) {
	case msg.KeeperEnded:
		if in.Run == o.run {
			t.stop(id, "its run has ended, and it has no record in Consul")
		}
	case msg.KeeperPaused:
		o.paused = true
	case msg.KeeperGone:
		o.silentSince = t.step.Now()
	case msg.KeeperClosed:
		t.stop(id, in.Reason)
	}
}

// stop terminates an orphan. For any other lane, it only drops the tracker's state.
func (t *Tracker) stop(id gang.LaneID, why string) {
	o := t.orphans[id]
	t.untrack(id)
	if o != nil && o.keeper != (msg.Keeper{}) {
		t.step.AddAction(msg.RefuseLane{To: o.keeper, Reason: why})
	}
	if o != nil && o.job != "" {
		t.purge(id, o.job)
	}
}

func (t *Tracker) place(id gang.LaneID, node string) {
	if _, placed := t.nodeOf[id]; placed { // a lane is pinned to its node
		return
	}
	if t.onNode[node] == nil {
		t.onNode[node] = make(map[gang.LaneID]bool)
	}
	t.nodeOf[id] = node
	t.onNode[node][id] = true
	t.refresh([]string{node})
}

func (t *Tracker) untrack(id gang.LaneID) {
	node := t.nodeOf[id]
	delete(t.orphans, id)
	delete(t.nodeOf, id)
	delete(t.onNode[node], id)
	if len(t.onNode[node]) == 0 {
		delete(t.onNode, node)
		t.refresh([]string{node})
	}
}

func (t *Tracker) purge(id gang.LaneID, job string) {
	t.step.Log("purging jobs of an unknown lane", "job", job, "lane", id)
	t.untrack(id)
	t.purging[id] = strayPurge{job: job}
	t.step.AddAction(msg.PurgeLane{Lane: id, Job: job})
}

// HandlePurgeResult handles the result of a purge. It schedules a retry after a failure, because Nomad sends no more
// events for a job that has ended.
func (t *Tracker) HandlePurgeResult(in msg.LanePurged) {
	p, ok := t.purging[in.Lane]
	if !ok || in.Err == nil {
		delete(t.purging, in.Lane)
		return
	}
	t.purging[in.Lane] = strayPurge{p.job, t.step.Now().Add(lanes.PurgeBackoff)}
}

// Tick retries failed purges, and stops each orphan that is superseded. It also stops an orphan that keeps a gang
// from starting, if that orphan is paused or lost.
func (t *Tracker) Tick() {
	for _, id := range step.SortedKeys(t.purging) {
		if p := t.purging[id]; !p.retryAt.IsZero() && !t.step.Now().Before(p.retryAt) {
			t.purge(id, p.job)
		}
	}
	for _, id := range step.SortedKeys(t.orphans) {
		o := t.orphans[id]
		switch held := t.gangsOf(o); {
		case t.Superseded(o.run) || t.isReplaced(o):
			t.review(id)
		case len(held) == 0:
		case o.paused:
			t.stop(id, "it is paused, and its attempt has no record in Consul")
		case !o.silentSince.IsZero() && t.step.Now().Sub(o.silentSince) > max(t.lanes.LostAfter(held[0]), t.lease)+lanes.LeaseMargin:
			t.stop(id, "it was silent for longer than lost_after")
		}
	}
}

// Occupies reports whether a node runs lanes that have no record.
func (t *Tracker) Occupies(node string) bool { return len(t.onNode[node]) > 0 }

// Withhold keeps new gangs off a node for which Occupies is true. It withholds the whole node, because Nomad's lists
// do not show which GPUs are taken.
func (t *Tracker) Withhold(spec *cluster.Spec) {
	if spec.State == client.NodeReady && t.Occupies(spec.ID) {
		spec.State = client.NodeFull
		spec.Schedulable = false
		spec.Why = "it runs lanes that have no record in Consul; see `gangd doctor`"
	}
}

// Expect makes a new leader wait for the orphans that a driver plugin lists before Nomad does.
func (t *Tracker) Expect(live []gang.LaneID) {
	if t.listed || t.step.Deciding() {
		return
	}
	for _, id := range live {
		if t.lanes.Get(id) == nil && id.Installation() == t.installation {
			t.ensureOrphan(id)
		}
	}
}

// Unreported describes an orphan whose keeper has not reported its run, or returns "".
func (t *Tracker) Unreported() string {
	for _, id := range step.SortedKeys(t.orphans) {
		if t.orphans[id].keeper == (msg.Keeper{}) {
			return fmt.Sprintf("lane %s, which has no record", id)
		}
	}
	return ""
}

// OrphanRuns maps each orphan to its run, if that is known.
func (t *Tracker) OrphanRuns() map[gang.LaneID]msg.Run {
	out := make(map[gang.LaneID]msg.Run, len(t.orphans))
	for id, o := range t.orphans {
		out[id] = o.run
	}
	return out
}

// Adopt starts tracking a lane whose record is outdated as an orphan.
func (t *Tracker) Adopt(l *lanes.Lane) {
	t.ensureOrphan(l.ID()).job = l.Job()
	t.place(l.ID(), l.Node())
}

// Withheld lists the nodes that run lanes without a record.
func (t *Tracker) Withheld() []string { return step.SortedKeys(t.onNode) }

// Installation returns the prefix of this installation's lane IDs.
func (t *Tracker) Installation() gang.Installation { return t.installation }

// Listed reports whether Nomad has listed its jobs in this term.
func (t *Tracker) Listed() bool { return t.listed }

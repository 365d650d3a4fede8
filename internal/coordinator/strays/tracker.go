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
func New(s *step.Step, engine *feed.Engine, allGangs *gangs.Index, allLanes *lanes.Index, lease time.Duration, refresh func(nodes []string),
	installation gang.Installation) *Tracker {
	return &Tracker{
		step: s, engine: engine, gangs: allGangs, lanes: allLanes, lease: lease, refresh: refresh, installation: installation,
		orphans: make(map[gang.LaneID]*orphan), nodeOf: make(map[gang.LaneID]string), onNode: make(map[string]map[gang.LaneID]bool),
		purging: make(map[gang.LaneID]strayPurge),
	}
}

// owns reports whether a lane without a record has this installation's prefix, or had a record in this term.
func (s *Tracker) owns(id gang.LaneID) bool {
	_, deleted := s.lanes.RecentlyDeleted(id)
	_, purging := s.purging[id]
	return id.Installation() == s.installation || deleted || purging || s.orphans[id] != nil
}

// Observe applies the state of the job of a lane that has no record.
func (s *Tracker) Observe(j msg.LaneJob) {
	_, deleted := s.lanes.RecentlyDeleted(j.Lane)
	switch {
	case !s.owns(j.Lane) && j.Live():
		s.place(j.Lane, j.Node)
	case !s.owns(j.Lane):
		s.untrack(j.Lane)
	case s.isDuplicate(j):
	case j.Live() && !deleted:
		o := s.ensureOrphan(j.Lane)
		known := o.job != ""
		o.job = j.Job
		s.place(j.Lane, j.Node)
		if !known {
			s.review(j.Lane)
		}
	default:
		s.purge(j.Lane, j.Job)
	}
}

// isDuplicate reports whether a job event is about a second allocation of a busy orphan.
func (s *Tracker) isDuplicate(j msg.LaneJob) bool {
	o := s.orphans[j.Lane]
	return o != nil && o.job != "" && o.keeper != msg.Keeper{} && j.Allocation != "" && j.Allocation != o.keeper.Allocation
}

// Tracks reports whether a lane is a known orphan or foreign lane.
func (s *Tracker) Tracks(id gang.LaneID) bool {
	_, placed := s.nodeOf[id]
	return placed || s.orphans[id] != nil
}

// Prune drops the lanes that are missing from Nomad's complete list.
func (s *Tracker) Prune(listed map[gang.LaneID]bool) {
	s.listed = true
	for _, id := range slices.Concat(step.SortedKeys(s.nodeOf), step.SortedKeys(s.orphans)) {
		if !listed[id] {
			s.Removed(id)
		}
	}
}

// Removed handles a lane whose job was stopped.
func (s *Tracker) Removed(id gang.LaneID) { s.stop(id, "its Nomad job was stopped") }

func (s *Tracker) ensureOrphan(id gang.LaneID) *orphan {
	if s.orphans[id] == nil {
		s.orphans[id] = new(orphan)
	}
	return s.orphans[id]
}

// Admit handles an admission request from the keeper of a lane that has no record.
func (s *Tracker) Admit(in msg.KeeperAdmit) {
	if !s.owns(in.Lane) {
		return // the link server rejects a foreign keeper
	}
	_, deleted := s.lanes.RecentlyDeleted(in.Lane)
	_, purging := s.purging[in.Lane]
	if in.State == msg.KeeperBusy && !deleted && !purging {
		o := s.ensureOrphan(in.Lane)
		o.keeper = in.Keeper
		o.run = in.Run
		o.submission = in.Submission
		o.silentSince = time.Time{}
		s.review(in.Lane)
		return
	}
	const why = "unknown lane: it was closed, or its record is missing from Consul"
	s.step.Act(msg.RefuseLane{To: in.Keeper, Reason: why})
	// The refused keeper may be a second allocation. The orphan must then keep running.
	if o := s.orphans[in.Lane]; o != nil && (o.keeper == in.Keeper || o.keeper == msg.Keeper{} && in.State != msg.KeeperNew) {
		o.keeper = msg.Keeper{}
		s.stop(in.Lane, why)
	}
}

// review admits an orphan once both its keeper and Nomad have reported it, so that its run can finish.
func (s *Tracker) review(id gang.LaneID) {
	switch o := s.orphans[id]; {
	case o.keeper == msg.Keeper{}:
	case s.Superseded(o.run) || s.isReplaced(o):
		s.stop(id, "its attempt is over")
	case o.job != "":
		s.step.Log("leaving a lane without a record running; `gangd doctor -fix` stops it", "lane", id, "gang", o.run.Gang, "attempt", o.run.Attempt)
		s.step.Act(msg.AdmitLane{To: o.keeper})
	case s.listed:
		s.Removed(id)
	}
}

// Superseded reports whether the records rule out a run. They do if they place that attempt or a later one in other
// lanes, or if its gang was cancelled.
func (s *Tracker) Superseded(r msg.Run) bool {
	g := s.gangs.Get(r.Gang)
	return g != nil && (g.Attempt() >= r.Attempt || g.State() == gang.Cancelled)
}

// ObserveReport handles a report from the keeper of an orphan, and ignores all others.
func (s *Tracker) ObserveReport(in msg.KeeperReport) {
	id := in.Sender().Lane
	o := s.orphans[id]
	if o == nil || o.keeper != in.Sender() {
		return
	}
	switch in := in.(type) {
	case msg.KeeperEnded:
		if in.Run == o.run {
			s.stop(id, "its run has ended, and it has no record in Consul")
		}
	case msg.KeeperPaused:
		o.paused = true
	case msg.KeeperGone:
		o.silentSince = s.step.Now()
	case msg.KeeperClosed:
		s.stop(id, in.Reason)
	}
}

// stop terminates an orphan. For any other lane, it only drops the tracker's state.
func (s *Tracker) stop(id gang.LaneID, why string) {
	o := s.orphans[id]
	s.untrack(id)
	if o != nil && o.keeper != (msg.Keeper{}) {
		s.step.Act(msg.RefuseLane{To: o.keeper, Reason: why})
	}
	if o != nil && o.job != "" {
		s.purge(id, o.job)
	}
}

func (s *Tracker) place(id gang.LaneID, node string) {
	if _, placed := s.nodeOf[id]; placed { // a lane is pinned to its node
		return
	}
	if s.onNode[node] == nil {
		s.onNode[node] = make(map[gang.LaneID]bool)
	}
	s.nodeOf[id] = node
	s.onNode[node][id] = true
	s.refresh([]string{node})
}

func (s *Tracker) untrack(id gang.LaneID) {
	node := s.nodeOf[id]
	delete(s.orphans, id)
	delete(s.nodeOf, id)
	delete(s.onNode[node], id)
	if len(s.onNode[node]) == 0 {
		delete(s.onNode, node)
		s.refresh([]string{node})
	}
}

func (s *Tracker) purge(id gang.LaneID, job string) {
	s.step.Log("purging jobs of an unknown lane", "job", job, "lane", id)
	s.untrack(id)
	s.purging[id] = strayPurge{job: job}
	s.step.Act(msg.PurgeLane{Lane: id, Job: job})
}

// Purged handles the result of a purge. It schedules a retry after a failure, because Nomad sends no more events for
// a job that has ended.
func (s *Tracker) Purged(in msg.LanePurged) {
	p, ok := s.purging[in.Lane]
	if !ok || in.Err == nil {
		delete(s.purging, in.Lane)
		return
	}
	s.purging[in.Lane] = strayPurge{p.job, s.step.Now().Add(lanes.PurgeBackoff)}
}

// Tick retries failed purges, and stops each orphan that is superseded. It also stops an orphan that keeps a gang
// from starting, if that orphan is paused or lost.
func (s *Tracker) Tick() {
	for _, id := range step.SortedKeys(s.purging) {
		if p := s.purging[id]; !p.retryAt.IsZero() && !s.step.Now().Before(p.retryAt) {
			s.purge(id, p.job)
		}
	}
	for _, id := range step.SortedKeys(s.orphans) {
		o := s.orphans[id]
		switch held := s.gangsOf(o); {
		case s.Superseded(o.run) || s.isReplaced(o):
			s.review(id)
		case len(held) == 0:
		case o.paused:
			s.stop(id, "it is paused, and its attempt has no record in Consul")
		case !o.silentSince.IsZero() && s.step.Now().Sub(o.silentSince) > max(s.lanes.LostAfter(held[0]), s.lease)+lanes.LeaseMargin:
			s.stop(id, "it was silent for longer than lost_after")
		}
	}
}

// Occupies reports whether a node runs lanes that have no record.
func (s *Tracker) Occupies(node string) bool { return len(s.onNode[node]) > 0 }

// Withhold keeps new gangs off a node for which Occupies is true. It withholds the whole node, because Nomad's lists
// do not show which GPUs are taken.
func (s *Tracker) Withhold(spec *cluster.Spec) {
	if spec.State == client.NodeReady && s.Occupies(spec.ID) {
		spec.State = client.NodeFull
		spec.Schedulable = false
		spec.Why = "it runs lanes that have no record in Consul; see `gangd doctor`"
	}
}

// Expect makes a new leader wait for the orphans that a driver plugin lists before Nomad does.
func (s *Tracker) Expect(live []gang.LaneID) {
	if s.listed || s.step.Deciding() {
		return
	}
	for _, id := range live {
		if s.lanes.Get(id) == nil && id.Installation() == s.installation {
			s.ensureOrphan(id)
		}
	}
}

// Unreported describes an orphan whose keeper has not reported its run, or returns "".
func (s *Tracker) Unreported() string {
	for _, id := range step.SortedKeys(s.orphans) {
		if s.orphans[id].keeper == (msg.Keeper{}) {
			return fmt.Sprintf("lane %s, which has no record", id)
		}
	}
	return ""
}

// OrphanRuns maps each orphan to its run, if that is known.
func (s *Tracker) OrphanRuns() map[gang.LaneID]msg.Run {
	out := make(map[gang.LaneID]msg.Run, len(s.orphans))
	for id, o := range s.orphans {
		out[id] = o.run
	}
	return out
}

// Adopt starts tracking a lane whose record is outdated as an orphan.
func (s *Tracker) Adopt(l *lanes.Lane) {
	s.ensureOrphan(l.ID()).job = l.Job()
	s.place(l.ID(), l.Node())
}

// Withheld lists the nodes that run lanes without a record.
func (s *Tracker) Withheld() []string { return step.SortedKeys(s.onNode) }

// Installation returns the prefix of this installation's lane IDs.
func (s *Tracker) Installation() gang.Installation { return s.installation }

// Listed reports whether Nomad has listed its jobs in this term.
func (s *Tracker) Listed() bool { return s.listed }

package coordinator

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// strays tracks the lanes that have no record. Foreign ones are left alone. This installation's own
// are orphans, as after a restore of an older snapshot: they are purged once they hold no work.
// A node with a live lane of either kind takes no gangs.
type strays struct {
	*env
	gangs *gangTable
	lanes *lanePool
	// refresh has the engine told of nodes again.
	refresh func(nodes []string)

	installation gang.Installation
	listed       bool // Nomad has listed its jobs in this term
	orphans      map[gang.LaneID]*orphan
	nodeOf       map[gang.LaneID]string // of the lanes that Nomad runs
	onNode       map[string]map[gang.LaneID]bool
	purging      map[gang.LaneID]strayPurge
}

// orphan is a lane of this installation that has no record, and may hold work.
type orphan struct {
	job string // empty unless Nomad runs it
	// keeper and run are set once a keeper has said that it is busy.
	keeper Keeper
	run    Run
	// silentSince is zero while that keeper is connected.
	silentSince time.Time
}

type strayPurge struct {
	job string
	// again is when to retry; zero while a call is under way.
	again time.Time
}

func newStrays(c *Core) *strays {
	return &strays{
		env: c.env, gangs: c.gangs, lanes: c.lanes, refresh: c.nodes.RefreshNodes, installation: c.cfg.SealKey.Installation(),
		orphans: make(map[gang.LaneID]*orphan), purging: make(map[gang.LaneID]strayPurge),
		nodeOf: make(map[gang.LaneID]string), onNode: make(map[string]map[gang.LaneID]bool),
	}
}

// owns reports whether a lane without a record has this installation's stamp, or had a record in this term.
func (s *strays) owns(id gang.LaneID) bool {
	_, deleted := s.lanes.recentlyDeleted(id)
	_, purging := s.purging[id]
	return id.Installation() == s.installation || deleted || purging || s.orphans[id] != nil
}

// Live reports whether Nomad runs the lane, as far as it knows, and means to keep it.
func (j LaneJob) Live() bool { return j.Allocation != "" && !j.Ended && !j.Ending }

// observe takes in the job of a lane that has no record.
func (s *strays) observe(j LaneJob) {
	_, deleted := s.lanes.recentlyDeleted(j.Lane)
	switch {
	case !s.owns(j.Lane) && j.Live():
		s.place(j.Lane, j.Node)
	case !s.owns(j.Lane):
		s.forget(j.Lane)
	case s.isDuplicate(j):
	case j.Live() && !deleted:
		o := s.orphan(j.Lane)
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

// isDuplicate reports whether an allocation is a second one beside that of a busy orphan.
func (s *strays) isDuplicate(j LaneJob) bool {
	o := s.orphans[j.Lane]
	return o != nil && o.job != "" && o.keeper != Keeper{} && j.Allocation != "" && j.Allocation != o.keeper.Allocation
}

// tracks reports whether the end of a lane's job is news here.
func (s *strays) tracks(id gang.LaneID) bool {
	_, placed := s.nodeOf[id]
	return placed || s.orphans[id] != nil
}

// prune drops the lanes that Nomad's complete list lacks.
func (s *strays) prune(listed map[gang.LaneID]bool) {
	s.listed = true
	for _, id := range slices.Concat(sortedIDs(s.nodeOf), sortedIDs(s.orphans)) {
		if !listed[id] {
			s.removed(id)
		}
	}
}

// removed takes in that a lane's job was stopped.
func (s *strays) removed(id gang.LaneID) { s.stop(id, "its Nomad job was stopped") }

func (s *strays) orphan(id gang.LaneID) *orphan {
	if s.orphans[id] == nil {
		s.orphans[id] = new(orphan)
	}
	return s.orphans[id]
}

// admit answers the keeper of a lane that has no record.
func (s *strays) admit(in KeeperAdmit) {
	if !s.owns(in.Lane) {
		return // the link turns it away
	}
	_, deleted := s.lanes.recentlyDeleted(in.Lane)
	_, purging := s.purging[in.Lane]
	if in.State == KeeperBusy && !deleted && !purging {
		o := s.orphan(in.Lane)
		o.keeper, o.run, o.silentSince = in.Keeper, in.Run, zeroTime
		s.review(in.Lane)
		return
	}
	const why = "unknown lane: it was closed, or its record is missing from Consul"
	s.act(RefuseLane{in.Keeper, why})
	// Nomad may have started a second allocation beside the one that works.
	if o := s.orphans[in.Lane]; o != nil && (o.keeper == in.Keeper || o.keeper == Keeper{} && in.State != KeeperNew) {
		o.keeper = Keeper{}
		s.stop(in.Lane, why)
	}
}

// review admits an orphan once both its keeper and Nomad are heard, so that its run can end.
func (s *strays) review(id gang.LaneID) {
	switch o := s.orphans[id]; {
	case o.keeper == Keeper{}:
	case s.superseded(o.run):
		s.stop(id, "its attempt is over")
	case o.job != "":
		s.note("leaving a lane without a record running; `gangd doctor -fix` stops it", "lane", id, "gang", o.run.Gang, "attempt", o.run.Attempt)
		s.act(AdmitLane{To: o.keeper})
	case s.listed:
		s.removed(id)
	}
}

// superseded reports whether the records rule a run out: they place that attempt or a later one
// in other lanes, or its gang was cancelled.
func (s *strays) superseded(r Run) bool {
	g := s.gangs.get(r.Gang)
	return g != nil && (g.rec.Attempt >= r.Attempt || g.rec.State == gang.Cancelled)
}

// heard takes in a report from the keeper of a lane that has no record.
func (s *strays) heard(in keeperWord) {
	id := in.keeper().Lane
	o := s.orphans[id]
	if o == nil || o.keeper != in.keeper() {
		return
	}
	switch in := in.(type) {
	case KeeperEnded:
		if in.Run == o.run {
			s.stop(id, "its run has ended, and it has no record in Consul")
		}
	case KeeperGone:
		o.silentSince = s.now
	case KeeperClosed:
		s.stop(id, in.Reason)
	}
}

// stop ends an orphan. Any other lane is only forgotten.
func (s *strays) stop(id gang.LaneID, why string) {
	o := s.orphans[id]
	s.forget(id)
	if o != nil && o.keeper != (Keeper{}) {
		s.act(RefuseLane{o.keeper, why})
	}
	if o != nil && o.job != "" {
		s.purge(id, o.job)
	}
}

func (s *strays) place(id gang.LaneID, node string) {
	if _, placed := s.nodeOf[id]; placed { // a lane is pinned to its node
		return
	}
	if s.onNode[node] == nil {
		s.onNode[node] = make(map[gang.LaneID]bool)
	}
	s.nodeOf[id], s.onNode[node][id] = node, true
	s.refresh([]string{node})
}

func (s *strays) forget(id gang.LaneID) {
	node := s.nodeOf[id]
	delete(s.orphans, id)
	delete(s.nodeOf, id)
	if delete(s.onNode[node], id); len(s.onNode[node]) == 0 {
		delete(s.onNode, node)
		s.refresh([]string{node})
	}
}

func (s *strays) purge(id gang.LaneID, job string) {
	s.note("purging jobs of an unknown lane", "job", job, "lane", id)
	s.forget(id)
	s.purging[id] = strayPurge{job: job}
	s.act(PurgeLane{Lane: id, Job: job})
}

// purged schedules a retry after a failure, because Nomad reports nothing more of a job that has ended.
func (s *strays) purged(in LanePurged) {
	p, is := s.purging[in.Lane]
	if !is || in.Err == nil {
		delete(s.purging, in.Lane)
		return
	}
	s.purging[in.Lane] = strayPurge{p.job, s.now.Add(purgeAgain)}
}

// tick retries failed purges, and stops the orphans that hold back a gang if it was cancelled or they are lost.
func (s *strays) tick() {
	for _, id := range sortedIDs(s.purging) {
		if p := s.purging[id]; !p.again.IsZero() && !s.now.Before(p.again) {
			s.purge(id, p.job)
		}
	}
	for _, id := range sortedIDs(s.orphans) {
		o := s.orphans[id]
		switch g := s.gangs.get(o.run.Gang); {
		case s.superseded(o.run):
			s.review(id)
		case g != nil && !o.silentSince.IsZero() && s.now.Sub(o.silentSince) > max(s.lostAfter(g), s.cfg.Lease)+leaseMargin:
			s.stop(id, "it was silent for longer than lost_after")
		}
	}
}

// occupies reports whether a node runs lanes that have no record.
func (s *strays) occupies(node string) bool { return len(s.onNode[node]) > 0 }

// withhold keeps new gangs off such a node. Nomad's lists do not say which of its GPUs are taken.
func (s *strays) withhold(spec *cluster.Spec) {
	if spec.State == cluster.NodeReady && s.occupies(spec.ID) {
		spec.State, spec.Schedulable, spec.Why = cluster.NodeFull, false, "it runs lanes that have no record in Consul; see `gangd doctor`"
	}
}

// expect has the warm-up wait for the orphans that a driver plugin lists before Nomad does.
func (s *strays) expect(live []gang.LaneID) {
	if s.listed || s.deciding() {
		return
	}
	for _, id := range live {
		if s.lanes.get(id) == nil && id.Installation() == s.installation {
			s.orphan(id)
		}
	}
}

// unheard names an orphan whose keeper has not said what it runs, or returns "".
func (s *strays) unheard() string {
	for _, id := range sortedIDs(s.orphans) {
		if s.orphans[id].keeper == (Keeper{}) {
			return fmt.Sprintf("lane %s, which has no record", id)
		}
	}
	return ""
}

// runs reports whether an orphan runs a gang.
func (s *strays) runs(id gang.ID) bool {
	for _, o := range s.orphans {
		if o.run.Gang == id {
			return true
		}
	}
	return false
}

// orphanRecheck is how long a gang that an orphan runs stays out of the queue at a time.
const orphanRecheck = time.Second

// holdGangs keeps the gangs that orphans run from starting a second time. It precedes each decision.
func (s *strays) holdGangs(queue *gangQueue) {
	var ids []gang.ID
	for _, o := range s.orphans {
		if g := s.gangs.get(o.run.Gang); g != nil && g.inEngine {
			ids = append(ids, g.rec.ID)
		}
	}
	slices.Sort(ids)
	for _, id := range ids {
		g := s.gangs.get(id)
		queue.dequeue(g)
		g.notBefore = s.now.Add(orphanRecheck)
		queue.backOff(g)
	}
}

// orphanRuns maps each orphan to its run, if that is known.
func (s *strays) orphanRuns() map[gang.LaneID]Run {
	out := make(map[gang.LaneID]Run, len(s.orphans))
	for id, o := range s.orphans {
		out[id] = o.run
	}
	return out
}

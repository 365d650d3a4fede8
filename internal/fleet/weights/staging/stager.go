// Package staging decides which nodes download a version, and confines pinned gangs to the nodes that have it.
//
// A gang holds no GPUs while its weights arrive: the scheduler sees only a node set that grows. The Stager does no
// I/O, so both the coordinator and the simulator use it.
package staging

import (
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/fleet/weights/tree"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

const (
	// A survey recounts the demand of all pinned gangs. It runs every surveyInterval. With many gangs, the interval
	// grows to surveyPerGang per gang.
	surveyInterval = time.Second
	surveyPerGang  = 50 * time.Microsecond
	// backlogsPerPlan limits the work of one Plan.
	backlogsPerPlan = 2
	// setLifetime is how long the node set of a version outlives its last gang.
	setLifetime = 10 * time.Minute
)

// Engine is the read-only part of *scheduler.Engine that a Stager needs.
type Engine interface {
	Cluster() *cluster.Cluster
	IsPending(gang.ID) bool
	Preempting(gang.ID) bool
	Occupies(id gang.ID, node string) bool
	Backlogs([]gang.ID) []*scheduler.Backlog
	Vacancies(*scheduler.Backlog, placement.Request, time.Time) []scheduler.Vacancy
}

// Stager tracks the gangs that have pins and the versions that they use, and starts downloads for them. It is not
// safe for concurrent use.
type Stager struct {
	// Lacks returns the name of a feature that a node needs for a version and does not have, or "". By default every
	// node can use every version.
	Lacks func(node string, pin gang.Pin) string

	engine  Engine
	tree    *tree.Planner
	stateOf func(gang.ID) gang.State

	gangs map[gang.ID]*pinnedGang
	// arrivals lists the keys of gangs in order of arrival, so that surveys are deterministic.
	arrivals []gang.ID
	versions map[string]*version
	events   []scheduler.Event
	// tags maps a repository and a digest to the size of a layered image that gangs have used.
	tags map[string]map[string]int64

	// backlogs holds the last survey's backlogs that stage has not handled yet.
	backlogs               []*scheduler.Backlog
	lastSurvey, nextSurvey time.Time
	// joined are nodes that have connected with an empty cache since the last survey.
	joined []string
	drain  drain
	// drainPauses is keyed by node ID.
	drainPauses map[string]drainPause
}

// pinnedGang is a gang that has pins, and has not ended.
type pinnedGang struct {
	pins gang.Pins
	gpus int
	// queued is when the gang last entered the queue.
	queued time.Time
	// Each round of downloads for the gang doubles the delay until nextRound.
	rounds    int
	nextRound time.Time
	nextDrain time.Time
	obstacle  obstacle
	// unplaceable is set if no nodes would suit the gang, even if they had its weights.
	unplaceable bool
}

// version is a version that gangs use. It has a node set in the engine.
type version struct {
	pin      gang.Pin
	lastUsed time.Time
	tags     map[string]int64 // the repository's entry in Stager.tags
	// The last survey set launching, gpus and summary. gpus is the total of the version's unfinished gangs.
	launching []gang.ID
	gpus      int
	summary   tree.Summary
	// waited is the total time that gangs have queued for the version's nodes since downloads were last started.
	waited time.Duration
	// withheld is set while the drained nodes are excluded from the version's node set.
	withheld bool
}

// New returns a Stager that reads the engine but never changes it. state must return a
// terminal state for a gang that it does not know.
func New(engine Engine, settings weights.Settings, state func(gang.ID) gang.State) *Stager {
	s := &Stager{engine: engine, stateOf: state, gangs: make(map[gang.ID]*pinnedGang), versions: make(map[string]*version)}
	s.tags = make(map[string]map[string]int64)
	s.Lacks = func(string, gang.Pin) string { return "" }
	s.drainPauses = make(map[string]drainPause)
	s.tree = tree.New(settings, tree.Hooks{Needed: s.launchesOn, Ready: s.handleReadinessChange, Busy: func(id string) bool {
		n := engine.Cluster().Node(id)
		return n != nil && n.Used() != 0
	}})
	return s
}

// Tree returns the planner of the transfers. Send reports through the Stager.
func (s *Stager) Tree() *tree.Planner { return s.tree }

// RequestDownload is like tree.Planner.RequestDownload, but skips a node that cannot use the version.
func (s *Stager) RequestDownload(now time.Time, node string, pin gang.Pin) bool {
	return s.Lacks(node, pin) == "" && s.tree.RequestDownload(now, node, pin.Digest, pin.Bytes)
}

// launchesOn reports whether a gang that uses the version is launching on the node. That protects the version from
// eviction until the lane holds a lease. Protecting it on every node would let a stream of launches defeat a drain.
func (s *Stager) launchesOn(node, digest string) bool {
	v := s.versions[digest]
	return v != nil && slices.ContainsFunc(v.launching, func(id gang.ID) bool { return s.engine.Occupies(id, node) })
}

func setName(digest string) string { return "weights/" + digest }

// Track is called whenever a gang is submitted to the engine or adopted by it. It returns
// the node sets to add to scheduler.Gang.Within.
func (s *Stager) Track(now time.Time, id gang.ID, spec *gang.Spec) (sets []string) {
	if len(spec.Pins) == 0 {
		return nil
	}
	if s.gangs[id] == nil {
		s.arrivals = append(s.arrivals, id)
	}
	s.gangs[id] = &pinnedGang{pins: spec.Pins, gpus: spec.GPUs, queued: now}
	for _, pin := range spec.Pins {
		s.trackVersion(now, pin)
		sets = append(sets, setName(pin.Digest))
	}
	return sets
}

func (s *Stager) trackVersion(now time.Time, pin gang.Pin) {
	if s.versions[pin.Digest] == nil {
		set := scheduler.DefineSet{Name: setName(pin.Digest), Grows: true, Reason: "nodes that have " + pin.String() + " on disk"}
		for _, n := range s.tree.Nodes(pin.Digest) {
			if n.State == weights.Ready {
				set.Nodes = append(set.Nodes, n.Node)
			}
		}
		s.versions[pin.Digest] = &version{pin: pin}
		s.events = append(s.events, set)
		s.nextSurvey = now
		s.indexImageTag(s.versions[pin.Digest])
	}
	s.versions[pin.Digest].lastUsed = now
}

func (s *Stager) handleReadinessChange(node, digest string, ready bool) {
	switch v := s.versions[digest]; {
	case v == nil:
	case ready && (!v.withheld || !slices.Contains(s.drain.nodes, node)):
		s.events = append(s.events, scheduler.UpdateSet{Name: setName(digest), Add: []string{node}})
	default:
		s.events = append(s.events, scheduler.UpdateSet{Name: setName(digest), Remove: []string{node}})
	}
}

// TakeEvents returns the changes to node sets since the last call. The caller must apply them to the engine before it
// next schedules.
func (s *Stager) TakeEvents() []scheduler.Event {
	events := s.events
	s.events = nil
	return events
}

// ApplyReport applies the state of a node's cache. The engine must know the node.
func (s *Stager) ApplyReport(now time.Time, id string, report weights.Report) {
	n := s.engine.Cluster().Node(id)
	if n == nil {
		return
	}
	if _, known := s.tree.Capacity(id); !known && len(report.Copies) == 0 && !s.lastSurvey.IsZero() && len(s.versions) > 0 {
		s.joined = append(s.joined, id)
	}
	s.tree.ApplyReport(now, tree.Node{ID: id, Name: n.Name, Domains: n.Domains}, report)
}

// Failure is a pending gang that can never get its weights.
type Failure struct {
	Gang   gang.ID
	Reason string
}

// Result holds the actions that the caller of Plan must execute.
type Result struct {
	Orders []tree.Dispatch
	Failed []Failure
	// Progressed lists gangs whose wait reason has changed noticeably.
	Progressed []gang.ID
}

// Plan starts the downloads that are expected to let gangs start sooner. Call it about ten times a second.
func (s *Stager) Plan(now time.Time) (out Result) {
	if len(s.backlogs) == 0 && !now.Before(s.nextSurvey) {
		s.survey(now, &out)
	}
	for priced := 0; len(s.backlogs) > 0 && priced < backlogsPerPlan; s.backlogs = s.backlogs[1:] {
		if s.stage(now, s.backlogs[0], &out) {
			priced++
		}
	}
	out.Orders = s.tree.Plan(now)
	return out
}

// survey brings the demand for each version up to date.
func (s *Stager) survey(now time.Time, out *Result) {
	pending, urgent := s.countGangs(now)
	s.backlogs = s.engine.Backlogs(pending)
	progressed := s.summarize(now)
	for _, b := range s.backlogs {
		first := s.gangs[b.Gangs[0]]
		for _, pin := range first.pins {
			if !b.OverQuota && !first.unplaceable { // a gang that cannot start must not block the downloads of other gangs
				urgent = append(urgent, pin.Digest)
			}
			if v := s.versions[pin.Digest]; v.summary.Ready > 0 && v.summary.Downloading == 0 {
				v.waited = min(time.Hour, v.waited+time.Duration(len(b.Gangs))*surveyInterval)
			}
			if progressed[pin.Digest] {
				out.Progressed = append(out.Progressed, b.Gangs[:min(len(b.Gangs), maxProgressed)]...)
			}
		}
	}
	s.tree.Prioritize(urgent)
	s.updateDrain(now, pending)
	s.prefetchOnJoined(now)
	s.lastSurvey = now
	s.nextSurvey = now.Add(max(surveyInterval, time.Duration(len(s.gangs))*surveyPerGang))
}

// countGangs drops the gangs that have ended, and counts the rest. It returns the queued gangs, and the versions of
// the gangs that are preempting.
func (s *Stager) countGangs(now time.Time) (pending []gang.ID, preempting []string) {
	for _, v := range s.versions {
		v.gpus = 0
		v.launching = nil
	}
	s.arrivals = slices.DeleteFunc(s.arrivals, func(id gang.ID) bool {
		g := s.gangs[id]
		state := s.stateOf(id)
		if state.Terminal() {
			delete(s.gangs, id)
			return true
		}
		if state == gang.Queued {
			pending = append(pending, id)
		}
		for _, pin := range g.pins {
			v := s.versions[pin.Digest]
			v.gpus += g.gpus
			v.lastUsed = now
			if state == gang.Launching {
				v.launching = append(v.launching, id)
			} else if state == gang.Queued && s.engine.Preempting(id) {
				preempting = append(preempting, pin.Digest)
			}
		}
		return false
	})
	return pending, preempting
}

// summarize drops unused versions, and updates the summaries of the rest. It returns the versions whose description
// has changed noticeably.
func (s *Stager) summarize(now time.Time) map[string]bool {
	changed := make(map[string]bool)
	for _, digest := range slices.Sorted(maps.Keys(s.versions)) {
		v := s.versions[digest]
		if now.Sub(v.lastUsed) > setLifetime {
			delete(s.versions, digest)
			s.events = append(s.events, scheduler.DeleteSet{Name: setName(digest)})
		} else if before := *v; v.gpus > 0 {
			v.summary = s.tree.Summarize(digest)
			changed[digest] = v.milestone() != before.milestone() || v.summary.Problem != before.summary.Problem
		}
	}
	return changed
}

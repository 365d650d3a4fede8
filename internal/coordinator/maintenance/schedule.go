// Package maintenance owns the maintenance windows, during which the scheduler keeps gangs off certain nodes, or
// reserves those nodes for some tenants.
package maintenance

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler"
)

// Schedule owns the planned maintenance windows and mirrors them in the engine.
type Schedule struct {
	step   *step.Step
	engine *feed.Engine
	nodes  *nodes.Registry
	// knownTenants lists the tenants that have a token or recorded usage.
	knownTenants func() []string

	windows *writeset.Table[gang.Window]
	// lastTicks are the times of the last two calls of WakeLanes, the earlier first.
	lastTicks [2]time.Time
}

// New returns an empty Schedule.
func New(s *step.Step, engine *feed.Engine, registry *nodes.Registry, knownTenants func() []string) *Schedule {
	return &Schedule{
		step: s, engine: engine, nodes: registry, knownTenants: knownTenants,
		windows: writeset.NewTable[gang.Window](s.Writes(), writeset.Window, gang.WindowKey),
	}
}

func (s *Schedule) engineWindow(w *gang.Window) scheduler.Window {
	return scheduler.Window{
		Name: w.Name, From: time.UnixMilli(w.From).UTC(), Until: time.UnixMilli(w.Until).UTC(),
		Nodes: s.coveredNodes(w), Level: w.Level, Domain: w.Domain, Tenants: w.Tenants,
	}
}

// Plan validates and stores a window. It replaces any window of the same name.
func (s *Schedule) Plan(rec gang.Window) error {
	rec.Version = gang.SchemaVersion
	rec.Tenants = slices.Compact(slices.Sorted(slices.Values(rec.Tenants)))
	err := rec.Validate()
	if err == nil && !s.nodes.Listed() {
		err = fmt.Errorf("the new leader has not listed the nodes yet: %w", gang.ErrNotNow)
	}
	if err == nil {
		rec.Nodes, err = s.nodesNamed(rec.Nodes)
	}
	if err == nil {
		err = s.recordNames(&rec)
	}
	if err == nil && rec.Level != "" {
		err = s.validateDomain(rec.Level, rec.Domain)
	}
	if err == nil && len(rec.Tenants) > 0 {
		err = cmp.Or(s.checkSpelling(rec.Tenants), s.checkDoubleBooking(&rec))
	}
	if err == nil {
		if refused := s.engine.Send(scheduler.WindowSet{Window: s.engineWindow(&rec)}); refused != nil {
			err = gang.Refuse("%v", refused)
		}
	}
	if err != nil {
		return fmt.Errorf("schedule maintenance: %w", err)
	}
	s.windows.Put(rec.Name, rec)
	s.step.Lanes.WakeAll() // the window may already have started
	return nil
}

// nodesNamed resolves node names or IDs to sorted IDs.
func (s *Schedule) nodesNamed(names []string) ([]string, error) {
	var out []string
	for _, name := range names {
		ids := make([]string, 0, 1)
		for _, n := range s.engine.Cluster().Nodes() {
			if n.ID == name || n.Name == name {
				ids = append(ids, n.ID)
			}
		}
		switch len(ids) {
		case 0:
			return nil, gang.RefuseField("nodes", "unknown node %q; list nodes with gangd nodes", name)
		case 1:
			out = append(out, ids[0])
		default:
			return nil, gang.RefuseField("nodes", "%d nodes are named %q; use an ID: %s", len(ids), name, strings.Join(ids, " or "))
		}
	}
	slices.Sort(out)
	return slices.Compact(out), nil
}

// maxDomainsNamed limits the domains that an error lists.
const maxDomainsNamed = 20

// validateDomain returns an error if a domain has no nodes. The error lists the valid domains.
func (s *Schedule) validateDomain(level, name string) error {
	levels := s.engine.Cluster().Levels()
	at, known := s.engine.Cluster().Level(level)
	if !known {
		return gang.RefuseField("level", "unknown topology level %q; valid levels, widest first: %s", level, strings.Join(levels, ", "))
	}
	var valid []string
	for _, n := range s.engine.Cluster().Nodes() {
		if n.Domains[at] == name {
			return nil
		}
		if n.Domains[at] != "" {
			valid = append(valid, n.Domains[at])
		}
	}
	slices.Sort(valid)
	valid = slices.Compact(valid)
	more := ""
	if others := len(valid) - maxDomainsNamed; others > 0 {
		valid = valid[:maxDomainsNamed]
		more = fmt.Sprintf(" and %d more", others)
	}
	return gang.RefuseField("domain", "unknown %s %q; valid values: %s%s", level, name, cmp.Or(strings.Join(valid, ", "), "none"), more)
}

// Cancel deletes a window. The error wraps gang.ErrNoWindow if it is unknown.
func (s *Schedule) Cancel(name string) error {
	if !s.windows.Delete(name) {
		return fmt.Errorf("cancel maintenance window %q: %w", name, gang.ErrNoWindow)
	}
	s.engine.ReportIfKnown(scheduler.WindowGone{Name: name}, "cancel maintenance window") // the engine may already have expired the window
	return nil
}

// Expire deletes the windows that have ended. The engine expires its own copies.
func (s *Schedule) Expire() {
	s.windows.DeleteFunc(func(w gang.Window) bool { return !s.step.Now().Before(time.UnixMilli(w.Until)) })
}

// Restore loads the stored windows.
func (s *Schedule) Restore(recs []*gang.Window) {
	for _, rec := range recs {
		s.windows.Load(rec.Name, *rec)
		if s.step.Now().Before(time.UnixMilli(rec.Until)) { // otherwise the next tick deletes it
			s.engine.Report(scheduler.WindowSet{Window: s.engineWindow(rec)}, "restore maintenance window")
		}
	}
}

// Statuses lists the windows by start time.
func (s *Schedule) Statuses() []ganginfo.WindowStatus {
	out := []ganginfo.WindowStatus{}
	for _, w := range s.windows.All() {
		w.Nodes = s.coveredNodes(&w)
		status := ganginfo.WindowStatus{Window: w}
		for _, id := range w.Nodes {
			name := id
			if n := s.engine.Cluster().Node(id); n != nil {
				name = cmp.Or(n.Name, id)
			}
			status.NodeNames = append(status.NodeNames, name)
		}
		s.describeTenants(&status)
		out = append(out, status)
	}
	slices.SortStableFunc(out, func(a, b ganginfo.WindowStatus) int { return cmp.Compare(a.From, b.From) })
	return out
}

// recordNames sets w.Names from the sorted w.Nodes, leaving out names that a node
// outside the window also has.
func (s *Schedule) recordNames(w *gang.Window) error {
	var names []string
	outside := map[string]bool{"": true}
	for _, n := range s.engine.Cluster().Nodes() {
		if _, inside := slices.BinarySearch(w.Nodes, n.ID); inside {
			names = append(names, n.Name)
		} else {
			outside[n.Name] = true
		}
	}
	slices.Sort(names)
	w.Names = slices.DeleteFunc(slices.Compact(names), func(name string) bool { return outside[name] })
	if size := len(gang.WindowKey(w.Name)) + len(gang.Encode(w)); size > gang.MaxBatchBytes {
		return gang.RefuseField("nodes", "the stored window is %d bytes, over the limit of %d; split it, or use a domain", size, gang.MaxBatchBytes)
	}
	return nil
}

// coveredNodes returns w.Nodes, and the IDs of other nodes that have one of w.Names.
func (s *Schedule) coveredNodes(w *gang.Window) []string {
	ids := slices.Clone(w.Nodes)
	for _, n := range s.engine.Cluster().Nodes() {
		if isReinstalled(w, n.ID, n.Name) {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// isReinstalled reports whether a node has the name of one of the window's nodes, but a new ID.
func isReinstalled(w *gang.Window, id, name string) bool {
	_, named := slices.BinarySearch(w.Names, name)
	return named && !slices.Contains(w.Nodes, id)
}

// CoverNewNode extends windows to a reinstalled node. Call it before the engine
// learns of the node, so that nothing is placed there in between.
func (s *Schedule) CoverNewNode(id, name string) {
	if known := s.engine.Cluster().Node(id); known != nil && known.Name == name {
		return
	}
	for _, w := range s.windows.All() {
		if !isReinstalled(&w, id, name) || w.Until <= gang.Millis(s.step.Now()) {
			continue
		}
		window := s.engineWindow(&w)
		window.Nodes = append(window.Nodes, id)
		s.engine.Report(scheduler.WindowSet{Window: window}, "extend maintenance window")
	}
}

// WakeLanes schedules a check of idle lanes when an ordinary window starts. It does so on two consecutive ticks, because the
// engine may take the window's nodes out of service only at the end of the first tick.
func (s *Schedule) WakeLanes() {
	for _, w := range s.windows.Unordered() {
		if from := time.UnixMilli(w.From); len(w.Tenants) == 0 && from.After(s.lastTicks[0]) && !from.After(s.step.Now()) {
			s.step.Lanes.WakeAll()
		}
	}
	s.lastTicks = [2]time.Time{s.lastTicks[1], s.step.Now()}
}

package coordinator

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// WindowRequest plans a maintenance window, which replaces the one that has its
// name. Its nodes are given by ID or by name.
type WindowRequest struct {
	Window gang.Window
	Reply  int
}

// WindowGoneRequest calls one off.
type WindowGoneRequest struct {
	Name  string
	Reply int
}

func (WindowRequest) input()     {}
func (WindowGoneRequest) input() {}

// maintenance owns the planned maintenance windows and mirrors them in the engine.
type maintenance struct {
	*env
	nodes *nodes.Registry

	windows *writeset.Table[gang.Window]
}

func (m *maintenance) engineWindow(w *gang.Window) scheduler.Window {
	return scheduler.Window{
		Name: w.Name, From: time.UnixMilli(w.From).UTC(), Until: time.UnixMilli(w.Until).UTC(),
		Nodes: m.covered(w), Level: w.Level, Domain: w.Domain,
	}
}

func (m *maintenance) plan(in WindowRequest) {
	rec := in.Window
	rec.Version = gang.SchemaVersion
	err := rec.Validate()
	if err == nil && !m.nodes.Listed() {
		err = fmt.Errorf("the new leader has not listed the nodes yet: %w", gang.ErrNotNow)
	}
	if err == nil {
		rec.Nodes, err = m.nodesNamed(rec.Nodes)
	}
	if err == nil {
		err = m.recordNames(&rec)
	}
	if err == nil && rec.Level != "" {
		err = m.findDomain(rec.Level, rec.Domain)
	}
	if err == nil {
		if refused := m.engine.tell(scheduler.WindowSet{Window: m.engineWindow(&rec)}); refused != nil {
			err = gang.Refuse("%v", refused)
		}
	}
	if err != nil {
		m.act(Answer{Reply: in.Reply, Err: fmt.Errorf("schedule maintenance: %w", err)})
		return
	}
	m.windows.Put(rec.Name, rec)
	m.act(Answer{Reply: in.Reply})
}

// nodesNamed are the IDs of nodes that are named by them, or by their names.
func (m *maintenance) nodesNamed(names []string) ([]string, error) {
	var out []string
	for _, name := range names {
		ids := make([]string, 0, 1)
		for _, n := range m.engine.Cluster().Nodes() {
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

// maxDomainsNamed bounds the domains that a refusal lists.
const maxDomainsNamed = 20

// findDomain refuses a domain in which no node is, and names those that there are.
func (m *maintenance) findDomain(level, name string) error {
	levels := m.engine.Cluster().Levels()
	at, known := m.engine.Cluster().Level(level)
	if !known {
		return gang.RefuseField("level", "unknown topology level %q; valid levels, widest first: %s", level, strings.Join(levels, ", "))
	}
	var there []string
	for _, n := range m.engine.Cluster().Nodes() {
		if n.Domains[at] == name {
			return nil
		}
		if n.Domains[at] != "" {
			there = append(there, n.Domains[at])
		}
	}
	slices.Sort(there)
	there = slices.Compact(there)
	more := ""
	if others := len(there) - maxDomainsNamed; others > 0 {
		there, more = there[:maxDomainsNamed], fmt.Sprintf(" and %d more", others)
	}
	return gang.RefuseField("domain", "unknown %s %q; valid values: %s%s", level, name, cmp.Or(strings.Join(there, ", "), "none"), more)
}

func (m *maintenance) cancel(in WindowGoneRequest) {
	if !m.windows.Delete(in.Name) {
		m.act(Answer{Reply: in.Reply, Err: fmt.Errorf("cancel maintenance window %q: %w", in.Name, gang.ErrNoWindow)})
		return
	}
	if err := m.engine.tell(scheduler.WindowGone{Name: in.Name}); err != nil && !errors.Is(err, scheduler.ErrUnknown) { // it may be over
		m.fault("cancel maintenance window: %w", err)
	}
	m.act(Answer{Reply: in.Reply})
}

// expire forgets the windows that are over; the engine has by itself.
func (m *maintenance) expire() {
	m.windows.DeleteFunc(func(w gang.Window) bool { return !m.now.Before(time.UnixMilli(w.Until)) })
}

// restore takes over what was planned and is not over.
func (m *maintenance) restore(recs []*gang.Window) {
	for _, rec := range recs {
		m.windows.Load(rec.Name, *rec)
		if !m.now.Before(time.UnixMilli(rec.Until)) {
			continue // the next tick forgets it
		}
		if err := m.engine.tell(scheduler.WindowSet{Window: m.engineWindow(rec)}); err != nil {
			m.fault("restore maintenance window: %w", err)
		}
	}
}

// statuses lists the windows by their beginning.
func (m *maintenance) statuses() []gang.WindowStatus {
	out := []gang.WindowStatus{}
	for _, w := range m.windows.All() {
		w.Nodes = m.covered(&w)
		s := gang.WindowStatus{Window: w}
		for _, id := range w.Nodes {
			name := id
			if n := m.engine.Cluster().Node(id); n != nil {
				name = cmp.Or(n.Name, id)
			}
			s.NodeNames = append(s.NodeNames, name)
		}
		out = append(out, s)
	}
	slices.SortStableFunc(out, func(a, b gang.WindowStatus) int { return cmp.Compare(a.From, b.From) })
	return out
}

// Package console derives the operator console's views from one cached snapshot of the cluster,
// so that the load on the leader's loop does not grow with the number of viewers.
//
// Methods that take a tenant return only that tenant's work. The empty tenant sees everything.
package console

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// Source reads the leader's state. The caller owns the results.
type Source interface {
	Nodes(ctx context.Context, only ...string) ([]client.NodeStatus, error)
	Overview(ctx context.Context) (ganginfo.Overview, error)
	Shares(ctx context.Context) (client.Shares, error)
	Windows(ctx context.Context) ([]ganginfo.WindowStatus, error)
	Quarantines(ctx context.Context) ([]ganginfo.QuarantineStatus, error)
	Conditions(ctx context.Context) ([]ganginfo.Condition, error)
}

// Snapshot is the cluster's state. Viewers share it and must not modify it.
type Snapshot struct {
	Shares      client.Shares
	Windows     []ganginfo.WindowStatus
	Quarantines []ganginfo.QuarantineStatus
	Conditions  []ganginfo.Condition

	nodes       []client.NodeStatus
	gangs       []*ganginfo.Summary // sorted by tableOrder
	restarted   []*ganginfo.Summary // the latest interruption first
	placed      map[gang.ID]*ganginfo.Summary
	warmModels  map[gang.LaneID]string
	quarantined map[string]bool

	// The views of the whole cluster are computed once, on first use.
	fullCounts func() GangCounts
	fullMap    func() (Document, error)
	owners     func() map[gang.ID]string
}

// takeSnapshot builds a snapshot. It reads each part with a separate request to the leader's loop, so that
// submissions can be handled in between.
func takeSnapshot(ctx context.Context, source Source) (*Snapshot, error) {
	s := &Snapshot{}
	var err error
	s.nodes, err = source.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	overview, err := source.Overview(ctx)
	if err != nil {
		return nil, err
	}
	s.Shares, err = source.Shares(ctx)
	if err != nil {
		return nil, err
	}
	s.Windows, err = source.Windows(ctx)
	if err != nil {
		return nil, err
	}
	s.Quarantines, err = source.Quarantines(ctx)
	if err != nil {
		return nil, err
	}
	s.Conditions, err = source.Conditions(ctx)
	if err != nil {
		return nil, err
	}
	qualifyDomains(s.nodes)
	s.buildIndexes(overview)
	return s, nil
}

// qualifyDomains puts the datacenter before each node's topology domains if the GPU nodes span several datacenters.
// Different datacenters may use the same domain names.
func qualifyDomains(nodes []client.NodeStatus) {
	first := slices.IndexFunc(nodes, func(n client.NodeStatus) bool { return len(n.GPUs) > 0 })
	if !slices.ContainsFunc(nodes, func(n client.NodeStatus) bool { return len(n.GPUs) > 0 && n.Datacenter != nodes[first].Datacenter }) {
		return
	}
	for i := range nodes {
		nodes[i].Domains = append([]string{nodes[i].Datacenter}, nodes[i].Domains...)
	}
}

func (s *Snapshot) buildIndexes(overview ganginfo.Overview) {
	s.gangs = make([]*ganginfo.Summary, len(overview.Gangs))
	s.placed = make(map[gang.ID]*ganginfo.Summary)
	for i := range overview.Gangs {
		g := &overview.Gangs[i]
		s.gangs[i] = g
		if phaseOf(g) != Pending { // a finished gang's lanes may still be closing
			s.placed[g.ID] = g
		}
		if g.Interrupted != 0 {
			s.restarted = append(s.restarted, g)
		}
	}
	slices.SortStableFunc(s.restarted, func(a, b *ganginfo.Summary) int { return cmp.Compare(b.Interrupted, a.Interrupted) })
	slices.SortFunc(s.gangs, tableOrder)
	s.warmModels = overview.WarmModels
	s.quarantined = make(map[string]bool)
	for _, q := range s.Quarantines {
		s.quarantined[q.UUID] = true
	}
	s.fullCounts = sync.OnceValue(func() GangCounts { return s.count("") })
	s.fullMap = sync.OnceValues(func() (Document, error) { return encode(s.gpuMap("")) })
	s.owners = sync.OnceValue(s.indexOwners)
}

func (s *Snapshot) indexOwners() map[gang.ID]string {
	owners := make(map[gang.ID]string, len(s.gangs))
	for _, g := range s.gangs {
		owners[g.ID] = g.Tenant
	}
	return owners
}

// Node finds a node by ID, or else by name.
func (s *Snapshot) Node(key string) (client.NodeStatus, bool) {
	// A host that rejoined Nomad has several nodes of one name, and the last is current.
	for _, n := range slices.Backward(s.nodes) {
		if n.ID == key || n.Name == key {
			return n, true
		}
	}
	return client.NodeStatus{}, false
}

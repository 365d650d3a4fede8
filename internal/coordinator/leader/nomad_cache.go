package leader

import (
	"maps"
	"slices"
	"sync"

	"github.com/gangd/gangd/internal/coordinator/msg"
)

// nomadCache holds the nodes and templates that Nomad reported while another agent led, so that a new leader can
// schedule without waiting for Nomad's lists. It omits lanes: a list of lanes that is older than the last leader's
// writes would make the newest lanes appear to be gone.
type nomadCache struct {
	mu         sync.Mutex
	listed     bool
	nodes      map[string]msg.NodeView
	templates  map[string]uint64 // the version of each template
	placements map[string]msg.TemplatePlacement
}

// maxCachedTemplates limits the cached templates. Nomad also has templates that other installations use, and does not
// report which ones are gone. A new leader reads the rest from Nomad.
const maxCachedTemplates = 10_000

func newNomadCache() *nomadCache {
	return &nomadCache{nodes: make(map[string]msg.NodeView), templates: make(map[string]uint64), placements: make(map[string]msg.TemplatePlacement)}
}

// observe applies an event from Nomad.
func (s *nomadCache) observe(in msg.Input) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch in := in.(type) {
	case msg.NodesListed:
		s.listed = true
		clear(s.nodes)
		for _, n := range in.Nodes {
			s.nodes[n.ID] = n
		}
	case msg.NodeChanged:
		s.nodes[in.Node.ID] = in.Node
	case msg.NodeRemoved:
		delete(s.nodes, in.ID)
	case msg.TemplatePlacement:
		if _, ok := s.placements[in.Name]; ok || len(s.placements) < maxCachedTemplates {
			s.placements[in.Name] = in
		}
	case msg.TemplateSeen:
		if _, ok := s.templates[in.Name]; ok || len(s.templates) < maxCachedTemplates {
			s.templates[in.Name] = in.Version
		}
	}
}

// replay sends the cached state to observe, in the form of Nomad's lists. Templates come first, because the decisions
// that the node list triggers need them. It sends nothing if Nomad has not listed the nodes.
func (s *nomadCache) replay(observe func(msg.Input)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.listed {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(s.templates)) {
		if p, known := s.placements[name]; known {
			observe(p)
		}
		observe(msg.TemplateSeen{Name: name, Version: s.templates[name]})
	}
	var all msg.NodesListed
	for _, id := range slices.Sorted(maps.Keys(s.nodes)) {
		all.Nodes = append(all.Nodes, s.nodes[id])
	}
	observe(all)
}

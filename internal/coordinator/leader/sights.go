package leader

import (
	"maps"
	"slices"
	"sync"

	"github.com/gangd/gangd/internal/coordinator/msg"
)

// sights are the nodes and templates as Nomad has shown them while another agent
// led: a new leader need not wait for Nomad's lists to decide. Lanes are not among
// them. A list of these that is older than what the last leader wrote would have
// its newest lanes be gone.
type sights struct {
	mu         sync.Mutex
	listed     bool
	nodes      map[string]msg.NodeView
	templates  map[string]uint64 // their versions
	placements map[string]msg.TemplatePlacement
}

// maxSeen bounds the templates that are remembered: Nomad has those of others too, and does not tell which are
// gone. A new leader reads the rest.
const maxSeen = 10_000

func newSights() *sights {
	return &sights{nodes: make(map[string]msg.NodeView), templates: make(map[string]uint64), placements: make(map[string]msg.TemplatePlacement)}
}

// see takes in what Nomad shows.
func (s *sights) see(in msg.Input) {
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
		if _, is := s.placements[in.Name]; is || len(s.placements) < maxSeen {
			s.placements[in.Name] = in
		}
	case msg.TemplateSeen:
		if _, is := s.templates[in.Name]; is || len(s.templates) < maxSeen {
			s.templates[in.Name] = in.Version
		}
	}
}

// tell hands all of it on, as Nomad's lists would: the templates first, since what is
// decided with the nodes needs them. Nothing is told where Nomad was not heard.
func (s *sights) tell(observe func(msg.Input)) {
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

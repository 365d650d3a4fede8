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
	templates  map[string]uint64 // the version of each template, keyed by name
	placements map[string]msg.TemplatePlacement
}

// maxCachedTemplates limits the cached templates. The cache could otherwise grow without bound, because Nomad also
// reports templates that other installations use, and does not report deletions. A new leader reads the remaining
// templates from Nomad.
const maxCachedTemplates = 10_000

func newNomadCache() *nomadCache {
	return &nomadCache{nodes: make(map[string]msg.NodeView), templates: make(map[string]uint64), placements: make(map[string]msg.TemplatePlacement)}
}

// observe applies an event from Nomad.
func (c *nomadCache) observe(in msg.Input) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch in := in.(type) {
	case msg.NodesListed:
		c.listed = true
		clear(c.nodes)
		for _, n := range in.Nodes {
			c.nodes[n.ID] = n
		}
	case msg.NodeChanged:
		c.nodes[in.Node.ID] = in.Node
	case msg.NodeRemoved:
		delete(c.nodes, in.ID)
	case msg.TemplatePlacement:
		if _, ok := c.placements[in.Name]; ok || len(c.placements) < maxCachedTemplates {
			c.placements[in.Name] = in
		}
	case msg.TemplateSeen:
		if _, ok := c.templates[in.Name]; ok || len(c.templates) < maxCachedTemplates {
			c.templates[in.Name] = in.Version
		}
	}
}

// replay sends the cached state to observe, in the form of Nomad's lists. Templates come first, because the decisions
// that the node list triggers need them. It sends nothing if Nomad has not listed the nodes.
func (c *nomadCache) replay(observe func(msg.Input)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.listed {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(c.templates)) {
		if p, known := c.placements[name]; known {
			observe(p)
		}
		observe(msg.TemplateSeen{Name: name, Version: c.templates[name]})
	}
	var all msg.NodesListed
	for _, id := range slices.Sorted(maps.Keys(c.nodes)) {
		all.Nodes = append(all.Nodes, c.nodes[id])
	}
	observe(all)
}

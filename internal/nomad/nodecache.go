package nomad

import "sync"

// nodeCache keeps the last version of each node across watches. Nomad's node list lacks devices and metadata. Without
// the cache, each failover and each broken stream would therefore cost one request per node.
type nodeCache struct {
	mu    sync.Mutex
	nodes map[string]*nodeWire
}

// get returns a node if it is cached at that ModifyIndex, or else nil.
func (c *nodeCache) get(id string, modified uint64) *nodeWire {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := c.nodes[id]; n != nil && n.ModifyIndex == modified {
		return n
	}
	return nil
}

// replace replaces the contents of the cache with nodes.
func (c *nodeCache) replace(nodes []*nodeWire) {
	all := make(map[string]*nodeWire, len(nodes))
	for _, n := range nodes {
		all[n.ID] = n
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes = all
}

// set stores a node, or removes it if n is nil. It may be called only after replace. On a nil cache, it does nothing.
func (c *nodeCache) set(id string, n *nodeWire) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if n == nil {
		delete(c.nodes, id)
	} else {
		c.nodes[id] = n
	}
}

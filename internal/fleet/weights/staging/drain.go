package staging

import (
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// drainAfter is how long a gang waits for room in full caches before nodes are drained for it.
const drainAfter = 10 * time.Minute

// drain keeps other versions' gangs off some nodes until the versions can be evicted. Otherwise a
// steady stream of them would keep the caches full forever.
//
// There is one at a time. It lasts for a quarter of its gang's wait so far, and so eventually outlasts any
// run. If it fails, none follows for three times as long, which bounds the harm to other tenants.
type drain struct {
	gang gang.ID
	// nodes is empty between drains.
	nodes              []string
	began, until, next time.Time
}

// drainFor starts or continues a drain for a backlog's first gang, and reports whether it did.
func (s *Stager) drainFor(now time.Time, b *scheduler.Backlog, r placement.Request, slots []slot) bool {
	d, g := &s.drain, s.gangs[b.Gangs[0]]
	waited := now.Sub(g.queued)
	if len(d.nodes) == 0 && !now.Before(d.next) && waited >= drainAfter && !b.OverQuota && !fits(slots, r, arriving) {
		if nodes := s.nodesToDrain(g.pins, r, slots); len(nodes) > 0 {
			*d = drain{gang: b.Gangs[0], nodes: nodes, began: now, until: now.Add(waited / 4)}
		}
	}
	if len(d.nodes) == 0 || d.gang != b.Gangs[0] {
		return false
	}
	for _, node := range d.nodes {
		for _, pin := range g.pins {
			s.Want(now, node, pin)
		}
	}
	return true
}

// nodesToDrain chooses the nodes whose runs end first, among those that have the pins or lack only room for them.
func (s *Stager) nodesToDrain(pins gang.Pins, r placement.Request, slots []slot) (nodes []string) {
	var candidates []slot
	for i, c := range slots {
		if i+1 < len(slots) && slots[i+1].Node == c.Node {
			continue // a node's last vacancy is its latest
		}
		capacity, _ := s.tree.Capacity(c.Node.ID)
		full := func(p gang.Pin) bool { return s.tree.CacheFull(c.Node.ID, p.Digest) }
		if c.price = c.FreeIn; c.locality <= arriving || capacity >= pins.Bytes() && slices.ContainsFunc(pins, full) {
			candidates = append(candidates, c)
		}
	}
	for _, c := range cheapest(candidates, r, 1) {
		nodes = append(nodes, c.Node.ID)
	}
	return nodes
}

// updateDrain withholds the drained nodes from other versions, or returns them. It exempts the versions
// of gangs that are ahead or preempting. It returns those of the drain's gang, which may evict any other.
func (s *Stager) updateDrain(now time.Time, pending []gang.ID) (urgent []string) {
	d := &s.drain
	if len(d.nodes) == 0 {
		return nil
	}
	at := slices.IndexFunc(s.backlogs, func(b *scheduler.Backlog) bool { return b.Gangs[0] == d.gang })
	active, exempt := at >= 0 && now.Before(d.until), make(map[string]bool)
	ahead := slices.DeleteFunc(pending, func(id gang.ID) bool { return !s.engine.Preempting(id) })
	for _, b := range s.backlogs[:at+1] {
		if stuck := b.Constrained && s.gangs[b.Gangs[0]].unplaceable; !b.OverQuota && !stuck {
			ahead = append(ahead, b.Gangs[0])
		}
	}
	for _, id := range ahead {
		for _, pin := range s.gangs[id].pins {
			if exempt[pin.Digest] = true; id == d.gang {
				urgent = append(urgent, pin.Digest)
			}
		}
	}
	for _, digest := range slices.Sorted(maps.Keys(s.versions)) {
		if v, withheld := s.versions[digest], active && !exempt[digest]; v.withheld != withheld {
			v.withheld = withheld
			for _, node := range d.nodes {
				state, _ := s.tree.State(now, node, digest)
				s.readyChanged(node, digest, state == weights.Ready)
			}
		}
	}
	if !active {
		d.nodes, d.next = nil, now.Add(3*now.Sub(d.began))
	}
	if state := s.state(d.gang); state == gang.Launching || state == gang.Running || s.engine.Preempting(d.gang) {
		d.next = now
	}
	return urgent
}

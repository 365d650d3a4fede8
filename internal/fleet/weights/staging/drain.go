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

// drainAfter is how long a gang waits for space in full caches before nodes are drained for it.
const drainAfter = 10 * time.Minute

// drain keeps the gangs of other versions off some nodes, until those versions can be evicted. Otherwise a steady
// stream of such gangs would keep the caches full forever. It is not a Nomad node drain.
//
// Only one drain is active at a time. It lasts for a quarter of the time that its gang has waited, so a later drain
// eventually outlasts any run. If a drain fails, its gang and the nodes that are still full are not drained again for
// three times its duration.
type drain struct {
	gang gang.ID
	*pinnedGang
	// nodes is empty between drains.
	nodes          []string
	perNode        int
	started, until time.Time
}

// drainPause keeps a node from being drained before until. It does not apply to a gang that entered the queue before
// queued, which is when the last drain's gang did.
type drainPause struct{ queued, until time.Time }

// drainFor starts or continues a drain for a backlog's first gang. If the gang fits on nodes whose caches have not
// been found full, drainFor starts no drain, and instead marks the full nodes' slots as unavailable.
func (s *Stager) drainFor(now time.Time, b *scheduler.Backlog, r placement.Request, slots []slot) {
	d := &s.drain
	g := s.gangs[b.Gangs[0]]
	if waited := now.Sub(g.queued); waited >= drainAfter && !b.OverQuota && !fits(slots, r, arriving) {
		untried := slices.Clone(slots)
		for i, candidate := range slots {
			if s.cacheFull(candidate.Node.ID, g.pins) {
				untried[i].locality = unavailable
			}
		}
		if fits(untried, r, remote) {
			copy(slots, untried)
		} else if len(d.nodes) == 0 && !now.Before(g.nextDrain) {
			*d = drain{gang: b.Gangs[0], pinnedGang: g, nodes: s.nodesToDrain(g, r, slots), perNode: r.PerNode, started: now, until: now.Add(waited / 4)}
		}
	}
	if d.gang != b.Gangs[0] || d.perNode != r.PerNode {
		return
	}
	for _, node := range d.nodes {
		if !slices.ContainsFunc(slots, func(candidate slot) bool { return candidate.Node.ID == node }) {
			d.gang = "" // the node no longer suits the gang, so make the next survey end the drain
		}
		for _, pin := range g.pins {
			s.RequestDownload(now, node, pin)
		}
	}
}

func (s *Stager) cacheFull(node string, pins gang.Pins) bool {
	return slices.ContainsFunc(pins, func(p gang.Pin) bool { return s.tree.CacheFull(node, p.Digest) })
}

// nodesToDrain chooses the nodes whose runs end first, among the nodes that have the pins or lack only the space for them.
func (s *Stager) nodesToDrain(g *pinnedGang, r placement.Request, slots []slot) (nodes []string) {
	var candidates []slot
	for i, candidate := range slots {
		if i+1 < len(slots) && slots[i+1].Node == candidate.Node {
			continue // use only a node's last slot, which is the last to become free
		}
		if p, paused := s.drainPauses[candidate.Node.ID]; paused && !g.queued.Before(p.queued) {
			continue
		}
		capacity, _ := s.tree.Capacity(candidate.Node.ID)
		candidate.price = candidate.FreeIn
		if candidate.locality <= arriving || capacity >= g.pins.Bytes() && s.cacheFull(candidate.Node.ID, g.pins) {
			candidates = append(candidates, candidate)
		}
	}
	for _, candidate := range cheapestSlots(candidates, r, 1) {
		nodes = append(nodes, candidate.Node.ID)
	}
	return nodes
}

// updateDrain removes the drained nodes from the node sets of other versions, and restores them when the drain ends.
// It exempts the versions of gangs that are ahead in the queue or are preempting.
func (s *Stager) updateDrain(now time.Time, pending []gang.ID) {
	maps.DeleteFunc(s.drainPauses, func(_ string, p drainPause) bool { return !now.Before(p.until) })
	d := &s.drain
	if len(d.nodes) == 0 {
		return
	}
	fullNodes := slices.DeleteFunc(slices.Clone(d.nodes), func(node string) bool { l, _ := s.locate(now, node, d.pins); return l == onDisk })
	backlogIndex := slices.IndexFunc(s.backlogs, func(b *scheduler.Backlog) bool { return b.Gangs[0] == d.gang })
	ahead := slices.DeleteFunc(pending, func(id gang.ID) bool { return !s.engine.Preempting(id) })
	for _, b := range s.backlogs[:backlogIndex+1] {
		if stuck := b.Constrained && s.gangs[b.Gangs[0]].unplaceable; !b.OverQuota && !stuck {
			ahead = append(ahead, b.Gangs[0])
		}
	}
	active := backlogIndex >= 0 && slices.Contains(ahead, d.gang) && len(fullNodes) > 0 && now.Before(d.until)
	exempt := make(map[string]bool)
	for _, id := range ahead {
		for _, pin := range s.gangs[id].pins {
			exempt[pin.Digest] = true
		}
	}
	for _, digest := range slices.Sorted(maps.Keys(s.versions)) {
		v := s.versions[digest]
		withheld := active && !exempt[digest]
		if v.withheld != withheld {
			v.withheld = withheld
			for _, node := range d.nodes {
				state, _ := s.tree.State(now, node, digest)
				s.handleReadinessChange(node, digest, state == weights.Ready)
			}
		}
	}
	if active {
		return
	}
	next := now.Add(3 * now.Sub(d.started))
	for _, node := range fullNodes {
		s.drainPauses[node] = drainPause{d.queued, next}
	}
	if !now.Before(d.until) {
		d.nextDrain = next
	}
	*d = drain{}
}

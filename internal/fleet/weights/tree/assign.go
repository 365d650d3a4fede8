package tree

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
)

const (
	// maxAssignments limits the work of one Plan.
	maxAssignments = 128
	// A source may trail its child by 1/lagDivisor of a version and still count as level with it, because reports are
	// up to a second old.
	lagDivisor = 10
	// listenTime is how long a node may take to start its peer server.
	listenTime = 15 * time.Second
)

// assign finds sources for at most budget replicas, and returns how many it assigned.
func (p *Planner) assign(now time.Time, v *version, budget int) (assigned int) {
	if now.Before(v.settled) {
		return 0
	}
	p.repair(now, v)
	if !p.settings.Proxied() {
		p.detachHung(now, v)
	}
	waiting := waitingReplicas(now, v)
	if len(waiting) == 0 {
		return 0
	}
	f := newForest(now, v, p.settings.Fanout)
	for _, r := range waiting {
		if r.starting(now) && !p.settings.Proxied() {
			continue
		}
		if assigned == budget {
			break
		}
		if source := p.choose(f, r); source != "" {
			p.setSource(r, source)
			f.attach(r)
			assigned++
		} else if p.originReaders >= p.settings.OriginReaders && r.stalled(now) == 0 {
			r.progressed = now // any other node would wait too
		}
	}
	return assigned
}

// repair adjusts the tree for nodes that have joined or left since the last Plan.
func (p *Planner) repair(now time.Time, v *version) {
	if !v.planned {
		p.cutDeadEdges(v)
	}
	if v.lostRoot { // the root may only have missed a heartbeat
		v.origin.retry = now.Add(settleTime)
	}
	if v.regained {
		for _, r := range slices.Clone(v.children[weights.Origin]) {
			p.setSource(r, "")
		}
	}
	v.planned = true
	v.lostRoot = false
	v.regained = false
}

// starting reports whether the replica should wait for its peer server to start. Without that server it could have no children.
func (r *replica) starting(now time.Time) bool {
	return r.host.report.Address == "" && now.Sub(r.since) < listenTime
}

// choose returns the source for a replica, or "" if the replica must wait.
func (p *Planner) choose(f *forest, r *replica) string {
	if p.settings.Proxied() {
		return weights.Origin
	}
	if r.blames < maxBlames {
		if peer := f.nearest(r); peer != nil && !r.farAhead(peer) {
			return peer.host.ID
		}
	}
	if p.originReaders >= p.settings.OriginReaders || f.now.Before(r.version.origin.retry) {
		return ""
	}
	return weights.Origin
}

// waitingReplicas returns the replicas that need a source, with the best candidate to read the origin first.
func waitingReplicas(now time.Time, v *version) []*replica {
	var out []*replica
	for _, r := range v.downloading {
		if r.source == "" && r.verify == 0 && !r.unpacking() && now.Sub(r.hungAt) >= RetryAfter {
			out = append(out, r)
		}
	}
	slices.SortFunc(out, func(a, b *replica) int {
		return cmp.Or(
			a.originFailed.Compare(b.originFailed),
			cmp.Compare(btoi(now.Before(a.bannedUntil)), btoi(now.Before(b.bannedUntil))),
			cmp.Compare(btoi(now.Before(a.slowUntil)), btoi(now.Before(b.slowUntil))),
			cmp.Compare(b.bytes, a.bytes), cmp.Compare(a.host.leaf, b.host.leaf), cmp.Compare(a.host.ID, b.host.ID))
	})
	return out
}

// cutDeadEdges repairs an adopted tree. Its sources may be gone, and if the previous leader
// delivered only some of its orders, it may have a cycle.
func (p *Planner) cutDeadEdges(v *version) {
	for _, id := range sortedKeys(v.downloading) {
		r := v.downloading[id]
		if r.source == "" || r.source == weights.Origin {
			continue
		}
		above := r.parent()
		dead := above == nil || above.state == weights.Failed
		for steps := 0; above != nil && above != r && steps < len(v.downloading); steps++ {
			above = above.parent()
		}
		if dead || above == r {
			p.setSource(r, "")
		}
	}
}

// forest holds the replicas to which data flows from a complete copy or the origin. Only these replicas can become
// sources, which rules out cycles.
type forest struct {
	now    time.Time
	fanout int
	depth  map[*replica]int
	open   []*replica
	// exports counts the streams that leave each leaf domain.
	exports map[string]int
}

func newForest(now time.Time, v *version, fanout int) *forest {
	f := &forest{now: now, fanout: fanout, depth: make(map[*replica]int), exports: make(map[string]int)}
	for _, r := range v.replicas { // nearest does not depend on the order
		if r.state == weights.Ready || r.unpacking() || r.source == weights.Origin {
			f.graft(r, btoi(r.source == weights.Origin))
		}
	}
	return f
}

// attach adds a replica that has just been given a source.
func (f *forest) attach(r *replica) {
	peer := r.parent()
	if peer != nil && len(peer.children()) >= f.fanout {
		f.open = slices.DeleteFunc(f.open, func(o *replica) bool { return o == peer })
	}
	f.graft(r, f.depth[peer]+1)
}

// graft adds a replica and its descendants.
func (f *forest) graft(r *replica, depth int) {
	f.depth[r] = depth
	if peer := r.parent(); peer != nil && peer.host.leaf != r.host.leaf {
		f.exports[peer.host.leaf]++
	}
	if !f.now.Before(r.bannedUntil) && r.hungAt.IsZero() && r.host.report.Address != "" && len(r.children()) < f.fanout {
		f.open = append(f.open, r)
	}
	for _, child := range r.children() {
		f.graft(child, depth+1)
	}
}

// nearest returns the best source for r, or nil.
func (f *forest) nearest(r *replica) (best *replica) {
	var least [6]int
	for _, peer := range f.open {
		hops := distance(peer.host.Domains, r.host.Domains)
		cost := [6]int{btoi(f.now.Before(peer.slowUntil)), btoi(peer.bytes+r.version.total/lagDivisor < r.bytes), hops}
		if best != nil && slices.Compare(cost[:3], least[:3]) > 0 {
			continue
		}
		if hops > 0 {
			cost[3] = f.exports[peer.host.leaf] / f.fanout
		}
		cost[4] = f.depth[peer]
		cost[5] = len(peer.children())
		if best == nil || cmp.Or(slices.Compare(cost[:], least[:]), cmp.Compare(peer.host.ID, best.host.ID)) < 0 {
			best = peer
			least = cost
		}
	}
	return best
}

// distance counts the topology levels that separate two nodes.
func distance(a, b []string) int {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return len(a) - i
		}
	}
	return 0
}

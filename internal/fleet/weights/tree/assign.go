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
	// A source may be behind its child by 1/lagDivisor of a version and still count as equally far along, because
	// reports are up to a second old.
	lagDivisor = 10
	// listenTime is how long a node may take to start its peer server.
	listenTime = 15 * time.Second
)

// assign finds sources for at most budget replicas, and returns how many it assigned.
func (p *Planner) assign(now time.Time, v *version, budget int) (assigned int) {
	if now.Before(v.settleDeadline) {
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
		if r.awaitsPeerServer(now) && !p.settings.Proxied() {
			continue
		}
		if assigned == budget {
			break
		}
		if source := p.chooseSource(f, r); source != "" {
			p.setSource(r, source)
			f.attach(r)
			assigned++
		} else if p.originReaders >= p.settings.OriginReaders && r.stalled(now) == 0 {
			r.progressedAt = now // waiting for an origin slot is no stall, because any other node would wait too
		}
	}
	return assigned
}

// repair adjusts the tree for nodes that have joined or left since the last Plan.
func (p *Planner) repair(now time.Time, v *version) {
	if !v.planned {
		p.cutDeadEdges(v)
	}
	if v.lostRoot { // delay a new read of the origin, because the root may only have missed a heartbeat
		v.origin.retryAt = now.Add(settleTime)
	}
	if v.regainedCopy {
		for _, r := range slices.Clone(v.children[weights.Origin]) {
			p.setSource(r, "")
		}
	}
	v.planned = true
	v.lostRoot = false
	v.regainedCopy = false
}

// awaitsPeerServer reports whether the replica should wait for its peer server to start. Without that server it could
// have no children.
func (r *replica) awaitsPeerServer(now time.Time) bool {
	return r.host.report.Address == "" && now.Sub(r.since) < listenTime
}

// chooseSource returns the source for a replica, or "" if the replica must wait.
func (p *Planner) chooseSource(f *forest, r *replica) string {
	if p.settings.Proxied() {
		return weights.Origin
	}
	if r.blames < maxBlames {
		if peer := f.nearest(r); peer != nil && !r.farAhead(peer) {
			return peer.host.ID
		}
	}
	if p.originReaders >= p.settings.OriginReaders || f.now.Before(r.version.origin.retryAt) {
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
			a.originFailedAt.Compare(b.originFailedAt),
			cmp.Compare(btoi(now.Before(a.bannedUntil)), btoi(now.Before(b.bannedUntil))),
			cmp.Compare(btoi(now.Before(a.slowUntil)), btoi(now.Before(b.slowUntil))),
			cmp.Compare(b.bytes, a.bytes), cmp.Compare(a.host.leaf, b.host.leaf), cmp.Compare(a.host.ID, b.host.ID))
	})
	return out
}

// cutDeadEdges repairs a tree that the previous leader built. Its sources may be gone. It may also have a cycle, if
// that leader delivered only some of its orders.
func (p *Planner) cutDeadEdges(v *version) {
	for _, id := range sortedKeys(v.downloading) {
		r := v.downloading[id]
		if r.source == "" || r.source == weights.Origin {
			continue
		}
		ancestor := r.parent()
		dead := ancestor == nil || ancestor.state == weights.Failed
		for steps := 0; ancestor != nil && ancestor != r && steps < len(v.downloading); steps++ {
			ancestor = ancestor.parent()
		}
		if dead || ancestor == r {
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
	// candidates holds the replicas that can take another child.
	candidates []*replica
	// exports counts the streams that leave each leaf domain.
	exports map[string]int
}

func newForest(now time.Time, v *version, fanout int) *forest {
	f := &forest{now: now, fanout: fanout, depth: make(map[*replica]int), exports: make(map[string]int)}
	for _, r := range v.replicas { // map order is harmless, because nearest breaks ties by node ID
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
		f.candidates = slices.DeleteFunc(f.candidates, func(o *replica) bool { return o == peer })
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
		f.candidates = append(f.candidates, r)
	}
	for _, child := range r.children() {
		f.graft(child, depth+1)
	}
}

// nearest returns the best source for r, or nil. It compares, in this order: whether a peer is slow, whether it is
// behind r, its distance, the streams that already leave its leaf domain, its depth in the tree, and its number of
// children.
func (f *forest) nearest(r *replica) (best *replica) {
	var bestCost [6]int
	for _, peer := range f.candidates {
		hops := distance(peer.host.Domains, r.host.Domains)
		cost := [6]int{btoi(f.now.Before(peer.slowUntil)), btoi(peer.bytes+r.version.totalBytes/lagDivisor < r.bytes), hops}
		if best != nil && slices.Compare(cost[:3], bestCost[:3]) > 0 {
			continue
		}
		if hops > 0 {
			cost[3] = f.exports[peer.host.leaf] / f.fanout
		}
		cost[4] = f.depth[peer]
		cost[5] = len(peer.children())
		if best == nil || cmp.Or(slices.Compare(cost[:], bestCost[:]), cmp.Compare(peer.host.ID, best.host.ID)) < 0 {
			best = peer
			bestCost = cost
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

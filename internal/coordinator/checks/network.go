package checks

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
)

const (
	// probePeers is the number of peers in a probe. With four, two healthy peers remain even if two of them are broken as well.
	probePeers = 4
	// ProbeTimeout limits the duration of a probe. Nodes give up on a connection after 2 s.
	ProbeTimeout = 4 * time.Second
	// ReprobeEvery is the interval between the probes of an isolated node.
	ReprobeEvery = 10 * time.Second
	// maxInconclusive is how many consecutive inconclusive probes end a node's isolation, because the isolation can
	// no longer be confirmed.
	maxInconclusive = 3
)

// Peer is a node whose driver plugin can take part in a probe.
type Peer struct {
	ID, Name string
	// UUID is the UUID of any of the node's GPUs. It identifies the host.
	UUID    string
	Address string
	// Domains is the node's place in the topology, widest level first.
	Domains []string
}

// Network probes whether nodes can connect to each other. The zero value is ready to use.
type Network struct {
	probes   map[string]*probe // the running probes, keyed by the suspect's node ID
	awaited  map[uint64]*probe // the same probes, keyed by the ID of each unanswered check
	isolated map[string]*isolation
	lastID   uint64
}

// probe is a test in which a suspect, nodes[0], and its peers all connect to each other.
type probe struct {
	nodes []Peer
	// firstID is the ID of the check of nodes[0]. The other nodes' checks have consecutive IDs.
	firstID uint64
	// reached[i][j] is whether node i reached node j; reached[i] is nil until node i answers.
	reached  [][]bool
	deadline time.Time
}

// isolation records that a probe found a node cut off from its peers.
type isolation struct {
	why          string
	nextProbe    time.Time
	inconclusive int
}

// Probe starts a probe of each suspect that is among nodes and is not being probed already. It takes at least three
// nodes to determine which one is at fault.
func (n *Network) Probe(now time.Time, suspects []string, nodes []Peer) (checks []msg.CheckNode) {
	if n.probes == nil {
		n.probes = make(map[string]*probe)
		n.awaited = make(map[uint64]*probe)
		n.isolated = make(map[string]*isolation)
	}
	for _, id := range suspects {
		at := slices.IndexFunc(nodes, func(o Peer) bool { return o.ID == id })
		if n.probes[id] != nil {
			continue
		}
		var group []Peer
		if at >= 0 {
			group = append([]Peer{nodes[at]}, n.nearestPeers(nodes, at)...)
		}
		if len(group) < 3 {
			n.conclude(now, id, inconclusive, "")
			continue
		}
		checks = append(checks, n.start(now, group)...)
	}
	return checks
}

func (n *Network) start(now time.Time, group []Peer) (checks []msg.CheckNode) {
	p := &probe{nodes: group, firstID: n.lastID + 1, reached: make([][]bool, len(group)), deadline: now.Add(ProbeTimeout)}
	n.probes[group[0].ID] = p
	for i, from := range group {
		n.lastID++
		n.awaited[n.lastID] = p
		check := msg.CheckNode{UUID: from.UUID, ID: n.lastID}
		for j, to := range group {
			if j != i {
				check.Peers = append(check.Peers, to.Address)
			}
		}
		checks = append(checks, check)
	}
	return checks
}

// nearestPeers picks peers that are close to the suspect in the topology, because distant nodes may be on a separate
// network by design. Among equally close nodes, it picks the ones that follow the suspect in the list, which spreads
// the load.
func (n *Network) nearestPeers(nodes []Peer, suspect int) (peers []Peer) {
	suspectDomains := nodes[suspect].Domains
	for shared := len(suspectDomains); shared >= 0; shared-- {
		for i := 1; i < len(nodes) && len(peers) < probePeers; i++ {
			if o := nodes[(suspect+i)%len(nodes)]; commonPrefix(suspectDomains, o.Domains) == shared && n.isolated[o.ID] == nil {
				peers = append(peers, o)
			}
		}
	}
	return peers
}

func commonPrefix(a, b []string) (n int) {
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}

// RecordResult records the result of a check from the host with these GPUs.
func (n *Network) RecordResult(id uint64, uuids []string, reached []bool) {
	p := n.awaited[id]
	if p == nil {
		return
	}
	if i := int(id - p.firstID); slices.Contains(uuids, p.nodes[i].UUID) && len(reached) == len(p.nodes)-1 {
		p.reached[i] = slices.Insert(slices.Clone(reached), i, true)
		delete(n.awaited, id)
	}
}

type verdict int

const (
	pending verdict = iota
	connected
	isolated
	inconclusive
)

// mutuallyReachable reports whether nodes i and j reached each other in both directions, as ranks must.
func (p *probe) mutuallyReachable(i, j int) bool {
	return p.reached[i] != nil && p.reached[j] != nil && p.reached[i][j] && p.reached[j][i]
}

func (p *probe) verdict(now time.Time) (v verdict, why string) {
	var witnesses []string
	outbound := false
	for i := 1; i < len(p.nodes); i++ {
		if p.mutuallyReachable(0, i) {
			return connected, ""
		}
		for j := 1; j < len(p.nodes); j++ {
			if j != i && p.mutuallyReachable(i, j) {
				witnesses = append(witnesses, cmp.Or(p.nodes[i].Name, p.nodes[i].ID))
				outbound = outbound || p.reached[0] != nil && p.reached[0][i]
				break
			}
		}
	}
	switch {
	case now.Before(p.deadline) && slices.ContainsFunc(p.reached, func(r []bool) bool { return r == nil }):
		return pending, ""
	case p.reached[0] == nil || len(witnesses) == 0:
		return inconclusive, ""
	case outbound:
		return isolated, fmt.Sprintf("network probe failed: not reachable at %s from %s, which reach each other", p.nodes[0].Address, strings.Join(witnesses, ", "))
	}
	return isolated, fmt.Sprintf("network probe failed: cannot connect to %s, which reach each other", strings.Join(witnesses, ", "))
}

// Conclude ends the probes that are decided or overdue, and returns their suspects.
func (n *Network) Conclude(now time.Time) (suspects []string) {
	for _, id := range slices.Sorted(maps.Keys(n.probes)) {
		p := n.probes[id]
		v, why := p.verdict(now)
		if v == pending {
			continue
		}
		delete(n.probes, id)
		for i := range p.nodes {
			delete(n.awaited, p.firstID+uint64(i))
		}
		n.conclude(now, id, v, why)
		suspects = append(suspects, id)
	}
	return suspects
}

func (n *Network) conclude(now time.Time, id string, v verdict, why string) {
	switch previous := n.isolated[id]; {
	case v == isolated:
		n.isolated[id] = &isolation{why: why, nextProbe: now.Add(ReprobeEvery)}
	case v == inconclusive && previous != nil && previous.inconclusive+1 < maxInconclusive:
		previous.inconclusive++
		previous.nextProbe = now.Add(ReprobeEvery)
	default:
		delete(n.isolated, id)
	}
}

// Due lists the isolated nodes that are due for another probe.
func (n *Network) Due(now time.Time) (ids []string) {
	for _, id := range slices.Sorted(maps.Keys(n.isolated)) {
		if n.probes[id] == nil && !now.Before(n.isolated[id].nextProbe) {
			ids = append(ids, id)
		}
	}
	return ids
}

// Probing reports whether a probe of the node is running.
func (n *Network) Probing(id string) bool { return n.probes[id] != nil }

// Problem returns why a node is isolated, or "".
func (n *Network) Problem(id string) string {
	if i := n.isolated[id]; i != nil {
		return i.why
	}
	return ""
}

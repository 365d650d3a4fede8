package staging

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// versionsOnJoin is the maximum number of versions that a new node prefetches before any gang needs them there.
const versionsOnJoin = 3

// Prefetch starts the downloads of a request. Its error is a *gang.RefusedError.
func (s *Stager) Prefetch(now time.Time, p weights.Prefetch) error {
	if !weights.IsSum(p.Pin.Digest) || p.Count < 0 {
		return gang.Refuse("a prefetch needs the digest of a version and a count that is not negative")
	}
	pins := gang.Pins{p.Pin}
	if reason := s.tooLargeReason(now, pins); reason != "" {
		return gang.Refuse("%s", reason)
	}
	nodes, err := s.resolveNodes(p.Nodes, p.Pin)
	if err != nil {
		return err
	}
	if len(nodes) == 0 {
		nodes = s.prefetchTargets(now, pins, p.Count)
	}
	for _, n := range nodes {
		s.tree.RequestDownload(now, n.ID, p.Pin.Digest, p.Pin.Bytes)
	}
	return nil
}

func (s *Stager) resolveNodes(names []string, pin gang.Pin) (nodes []*cluster.Node, err error) {
	connected := make(map[string]*cluster.Node)
	for _, n := range s.engine.Cluster().Nodes() {
		if _, known := s.tree.Capacity(n.ID); known {
			connected[n.ID] = n
			connected[n.Name] = n
		}
	}
	for _, name := range names {
		if connected[name] == nil {
			return nil, gang.RefuseField("nodes", "node %q is unknown, disconnected, or has a gangd-driver without a weights cache", name)
		}
		if lacks := s.Lacks(connected[name].ID, pin); lacks != "" {
			return nil, gang.RefuseField("nodes", "node %q lacks the %s", name, lacks)
		}
		nodes = append(nodes, connected[name])
	}
	return nodes, nil
}

// prefetchTargets returns the nodes to add so that count nodes have the pins, preferring nodes with free GPUs. If
// count is 0, it returns all schedulable nodes that lack the pins.
func (s *Stager) prefetchTargets(now time.Time, pins gang.Pins, count int) (nodes []*cluster.Node) {
	missing := count
	for _, n := range s.engine.Cluster().Nodes() {
		switch l, _ := s.locate(now, n.ID, pins); {
		case !n.Schedulable || s.Lacks(n.ID, pins[0]) != "":
		case l <= arriving:
			missing--
		case l == remote || count == 0: // for count 0, include nodes that cannot store the version, so that their status shows why
			nodes = append(nodes, n)
		}
	}
	if count == 0 {
		return nodes
	}
	slices.SortStableFunc(nodes, func(a, b *cluster.Node) int { return cmp.Compare(b.Free().Count(), a.Free().Count()) })
	return nodes[:min(len(nodes), max(0, missing))]
}

// prefetchOnJoined starts downloads on new nodes. It picks the versions with the most GPUs running or queued, up to
// half of a node's cache. It omits tenants' images, which go only to the nodes that run their gangs.
func (s *Stager) prefetchOnJoined(now time.Time) {
	if len(s.joined) == 0 {
		return
	}
	popular := slices.SortedFunc(maps.Values(s.versions), func(a, b *version) int {
		return cmp.Or(cmp.Compare(b.gpus, a.gpus), cmp.Compare(a.pin.Digest, b.pin.Digest))
	})
	popular = slices.DeleteFunc(popular, func(v *version) bool { return v.pin.Private() })
	for _, node := range s.joined {
		capacity, _ := s.tree.Capacity(node)
		budget := capacity / 2
		for _, v := range popular[:min(len(popular), versionsOnJoin)] {
			if v.gpus > 0 && v.pin.DiskBytes() <= budget {
				budget -= v.pin.DiskBytes()
				s.RequestDownload(now, node, v.pin)
			}
		}
	}
	s.joined = nil
}

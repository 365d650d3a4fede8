package state

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// A gang's home is the nodes that have the files of its checkpoint. It restores there without a download, provided
// that each member returns to its previous node.

// fullDownload returns the time to fetch the whole checkpoint from the blob store.
func (p *Pending) fullDownload() time.Duration {
	if p.Spec.Checkpoint == nil || p.Done == 0 {
		return 0
	}
	return p.UploadTime
}

// Download returns the time to fetch the part of the checkpoint that the nodes in holds lack.
func (p *Pending) Download(holds []reservation.Hold) time.Duration {
	full := p.fullDownload()
	if full == 0 {
		return 0
	}
	if len(p.Spec.Elastic) > 0 && len(p.Home) != len(holds) {
		return full // At another size, the members read other files.
	}
	home := slices.Sorted(slices.Values(p.Home))
	downloading := 0
	for _, h := range holds {
		_, atHome := slices.BinarySearch(home, h.Timeline.Node.ID)
		downloading += btoi(!atHome)
	}
	return full / time.Duration(len(holds)) * time.Duration(downloading)
}

// InHomeOrder reorders the nodes of a placement, so that members return to the nodes that have their checkpoint
// files. If only some members can return, it swaps only nodes on the same leaf switch, which keeps the ranks in
// topology order.
func (e *Engine) InHomeOrder(pending *Pending, nodes gang.Placement) gang.Placement {
	home := pending.HomeNodes()
	if len(home) != len(nodes) {
		return nodes
	}
	index := make(map[string]int, len(nodes))
	for i, m := range nodes {
		index[m.Node] = i
	}
	allReturn := !slices.ContainsFunc(home, func(id string) bool {
		_, placed := index[id]
		return !placed
	})
	ordered := slices.Clone(nodes)
	for i, id := range home {
		at, placed := index[id]
		if placed && (allReturn || placement.SameLeaf(e.Cluster.Node(id), e.Cluster.Node(ordered[i].Node))) {
			index[ordered[i].Node] = at
			index[id] = i
			ordered[i], ordered[at] = ordered[at], ordered[i]
		}
	}
	return ordered
}

package lanes

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/gang"
)

// Index is the read-only part of a Pool.
type Index struct {
	cfg    Config
	engine *feed.Engine
	byID   map[gang.LaneID]*Lane
	sorted []*Lane // sorted by ID
	// holders are the lanes that hold each GPU in Nomad. The map is keyed by UUID, and each list has the newest lane last.
	holders map[string][]*Lane
	// deleted holds the deleted lanes for which Nomad may still send events.
	deleted map[gang.LaneID]deletedLane
}

type deletedLane struct {
	node  string
	until time.Time
}

// Get returns a lane, or nil.
func (x *Index) Get(id gang.LaneID) *Lane { return x.byID[id] }

func (x *Index) Count() int { return len(x.byID) }

// All returns a snapshot of the lanes, sorted by ID.
func (x *Index) All() []*Lane { return slices.Clone(x.sorted) }

// Holder returns the newest lane that holds a GPU, or nil.
func (x *Index) Holder(uuid string) *Lane {
	if all := x.holders[uuid]; len(all) > 0 {
		return all[len(all)-1]
	}
	return nil
}

// Holding returns the lanes that hold any of the GPUs, sorted by ID.
func (x *Index) Holding(uuids []string) []*Lane {
	var out []*Lane
	for _, u := range uuids {
		out = append(out, x.holders[u]...)
	}
	slices.SortFunc(out, func(a, b *Lane) int { return cmp.Compare(a.rec.ID, b.rec.ID) })
	return slices.Compact(out)
}

// isNewestHolder reports whether no later lane runs on any of a lane's GPUs, or is about to.
func (x *Index) isNewestHolder(l *Lane) bool {
	return !slices.ContainsFunc(l.rec.UUIDs, func(u string) bool { return x.Holder(u) != l })
}

// Occupies reports whether the lane is the only holder of its GPUs. Otherwise another lane's processes may still be
// exiting on them.
func (x *Index) Occupies(l *Lane) bool {
	return !slices.ContainsFunc(l.rec.UUIDs, func(u string) bool { return len(x.holders[u]) > 1 })
}

// Uncharged reports whether any lane of a gang has yet to be charged.
func (x *Index) Uncharged(id gang.ID) bool {
	return slices.ContainsFunc(x.sorted, func(l *Lane) bool { return l.rec.Gang == id && !l.rec.Charged })
}

// RecentlyDeleted returns the node of a lane that was deleted within lateEventWindow.
func (x *Index) RecentlyDeleted(id gang.LaneID) (node string, ok bool) {
	deleted, ok := x.deleted[id]
	return deleted.node, ok
}

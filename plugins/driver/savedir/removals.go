package savedir

import (
	"maps"
	"path"
	"slices"

	"github.com/gangd/gangd/internal/store/checkpoint"
)

// dropDeleted removes the entry of a deleted path. It records the removal of a restored file or a directory, because
// other nodes may still hold that file, or files below that directory.
func (d *Dir) dropDeleted(name string, remaining listing) {
	e := d.entries[name]
	delete(d.entries, name)
	_, parentRemains := remaining[path.Dir(name)]
	if (e.mode.IsDir() || e.createdBurst == 0) && (parentRemains || path.Dir(name) == ".") {
		d.removed[name] = d.clock
	}
	if len(d.removed) > checkpoint.MaxEntries {
		median := slices.Sorted(maps.Values(d.removed))[checkpoint.MaxEntries/2]
		maps.DeleteFunc(d.removed, func(_ string, at int64) bool { return at <= median })
	}
}

// ApplyRemovals deletes the paths that another node has deleted from the merged directory. Otherwise this node's
// shards of old checkpoints would fill its disk. It must be called after a Scan.
func (d *Dir) ApplyRemovals(removed checkpoint.Removals) {
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(d.entries))) { // children first
		if removed.Covers(name, d.entries[name].seenAt) && d.Parent.Remove(path.Join(Base, name)) == nil {
			delete(d.entries, name)
		}
	}
}

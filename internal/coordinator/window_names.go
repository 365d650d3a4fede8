package coordinator

import (
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// recordNames sets w.Names from the sorted w.Nodes, leaving out names that a node
// outside the window also has.
func (m *maintenance) recordNames(w *gang.Window) error {
	var names []string
	outside := map[string]bool{"": true}
	for _, n := range m.engine.Cluster().Nodes() {
		if _, inside := slices.BinarySearch(w.Nodes, n.ID); inside {
			names = append(names, n.Name)
		} else {
			outside[n.Name] = true
		}
	}
	slices.Sort(names)
	w.Names = slices.DeleteFunc(slices.Compact(names), func(name string) bool { return outside[name] })
	if size := len(gang.WindowKey(w.Name)) + len(gang.Encode(w)); size > gang.MaxBatchBytes {
		return gang.RefuseField("nodes", "the stored window is %d bytes, over the limit of %d; split it, or use a domain", size, gang.MaxBatchBytes)
	}
	return nil
}

// covered returns w.Nodes, and the IDs of other nodes that have one of w.Names.
func (m *maintenance) covered(w *gang.Window) []string {
	ids := slices.Clone(w.Nodes)
	for _, n := range m.engine.Cluster().Nodes() {
		if reinstalled(w, n.ID, n.Name) {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

func reinstalled(w *gang.Window, id, name string) bool {
	_, named := slices.BinarySearch(w.Names, name)
	return named && !slices.Contains(w.Nodes, id)
}

// coverNewNode extends windows to a reinstalled node. Call it before the engine
// learns of the node, so that nothing is placed there in between.
func (m *maintenance) coverNewNode(id, name string) {
	if known := m.engine.Cluster().Node(id); known != nil && known.Name == name {
		return
	}
	for _, w := range m.windows.All() {
		if !reinstalled(&w, id, name) || w.Until <= gang.Millis(m.now) {
			continue
		}
		window := m.engineWindow(&w)
		window.Nodes = append(window.Nodes, id)
		if err := m.engine.tell(scheduler.WindowSet{Window: window}); err != nil {
			m.fault("extend maintenance window: %w", err)
		}
	}
}

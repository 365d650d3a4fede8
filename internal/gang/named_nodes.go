package gang

import "slices"

// MaxNamedNodes limits the length of Spec.Nodes.
const MaxNamedNodes = 256

func (s *Spec) validateNodes(f *fieldErrors) {
	switch distinct := slices.Compact(slices.Sorted(slices.Values(s.Nodes))); {
	case len(s.Nodes) > MaxNamedNodes:
		f.addInvalid("nodes", "%d names exceed the limit of %d", len(s.Nodes), MaxNamedNodes)
	case len(distinct) < len(s.Nodes):
		f.addInvalid("nodes", "must not name a node twice")
	case slices.Contains(s.Nodes, ""):
		f.addInvalid("nodes", "must not contain an empty name")
	}
}

package nodes

// LiveNodeWithGPUs returns the ID of the live node that has one of the GPUs, or "". If there are several, it returns
// the one that Nomad updated last.
func (r *Registry) LiveNodeWithGPUs(uuids []string) (id string) {
	var newest uint64
	for _, u := range uuids {
		for _, n := range r.byGPU[u] {
			if !n.removed && !n.view.Down && n.updateSeq > newest {
				id = n.view.ID
				newest = n.updateSeq
			}
		}
	}
	return id
}

package nodes

// Current returns the ID of the live node that Nomad most recently listed with one of the GPUs, or "".
func (r *Registry) Current(uuids []string) (id string) {
	var newest uint64
	for _, u := range uuids {
		for _, n := range r.byGPU[u] {
			if !n.gone && !n.view.Down && n.changed > newest {
				id = n.view.ID
				newest = n.changed
			}
		}
	}
	return id
}

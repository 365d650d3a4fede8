package cluster

import "slices"

// warmLanes tracks the models that are loaded on a node's GPUs. ran lists the sets of GPUs on which a model ran last.
// The model is warm only on exactly such a set. declared lists the models from Spec.Warm, which are warm on any of
// the node's GPUs until another model runs on them.
type warmLanes struct {
	ran      []WarmSet
	declared []WarmSet
}

// Warm reports whether a member of a model would find its weights on exactly
// these GPUs.
func (n *Node) Warm(model string, gpus Mask) bool {
	return slices.ContainsFunc(n.warm.ran, func(s WarmSet) bool { return s.Model == model && s.GPUs == gpus }) ||
		slices.ContainsFunc(n.warm.declared, func(s WarmSet) bool { return s.Model == model && s.GPUs.Has(gpus) })
}

// IsLane reports whether exactly these GPUs are a selected lane.
func (n *Node) IsLane(l Lanes, gpus Mask) bool {
	if n.Warm(l.Model, gpus) {
		return true
	}
	s := n.Lane(gpus)
	return s != nil && l.includes(s)
}

// FreeLanes returns the selected lanes that are free. Lanes on which a gang has run come before declared ones.
func (n *Node) FreeLanes(l Lanes) []Mask {
	var out []Mask
	for i := range n.warm.ran {
		if s := &n.warm.ran[i]; l.includes(s) && n.Free().Has(s.GPUs) {
			out = append(out, s.GPUs)
		}
	}
	for _, s := range n.warm.declared {
		if s.Model == l.Model {
			out = append(out, (s.GPUs & n.Free()).blocks(l.Width)...)
		}
	}
	return out
}

// HasFreeLane reports whether a selected lane is free.
func (n *Node) HasFreeLane(l Lanes) bool {
	for i := range n.warm.ran {
		if s := &n.warm.ran[i]; l.includes(s) && n.Free().Has(s.GPUs) {
			return true
		}
	}
	return slices.ContainsFunc(n.warm.declared, func(s WarmSet) bool { return s.Model == l.Model && l.Width > 0 && (s.GPUs&n.Free()).Count() >= l.Width })
}

// SetWarm records that GPUs were loaded with a model at now, in Unix nanoseconds. An empty model marks them cold. A
// lane that switches to the model keeps the other models in its RAM.
func (n *Node) SetWarm(model string, gpus Mask, now int64) {
	if slices.ContainsFunc(n.warm.ran, func(s WarmSet) bool { return s.Model == model && s.GPUs == gpus }) {
		return
	}
	var ram *RAM
	if l := n.Lane(gpus); l != nil && l.CanSwitchTo(model, gpus) {
		ram = l.RAM.Without(model)
	}
	n.lanes.count(n, -1)
	defer n.lanes.count(n, +1)
	n.warm.ran = slices.DeleteFunc(n.warm.ran, func(s WarmSet) bool { return s.GPUs&gpus != 0 })
	for i := range n.warm.declared {
		if s := &n.warm.declared[i]; s.Model != model {
			s.GPUs &^= gpus
		}
	}
	if model != "" {
		n.warm.ran = append(n.warm.ran, WarmSet{Model: model, GPUs: gpus, Loaded: now, RAM: ram})
	}
}

// MarkIdle records when a gang left the lane on some GPUs, in Unix nanoseconds.
func (n *Node) MarkIdle(gpus Mask, at int64) {
	for i := range n.warm.ran {
		if n.warm.ran[i].GPUs == gpus {
			n.warm.ran[i].Released = at
		}
	}
}

func (n *Node) setWarmLanes(w warmLanes) {
	n.lanes.count(n, -1)
	n.warm = w
	n.lanes.count(n, +1)
}

func (n *Node) declareWarm(models []string) {
	for _, m := range models {
		n.warm.declared = append(n.warm.declared, WarmSet{Model: m, GPUs: n.All()})
	}
}

// blocks returns the aligned blocks of k GPUs in the mask, followed by its k lowest GPUs.
func (m Mask) blocks(k int) []Mask {
	var out []Mask
	for at := 0; at+k <= MaxGPUsPerNode; at += k {
		if block := m >> at & (1<<k - 1); block.Count() == k {
			out = append(out, block<<at)
		}
	}
	if m.Count() >= k && k > 0 {
		out = append(out, m.Lowest(k))
	}
	return out
}

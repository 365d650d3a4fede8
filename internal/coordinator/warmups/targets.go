package warmups

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// historyGangs is how many of a model's successful gangs decide the shape of its warm lanes.
	historyGangs = 32
	// VersionStreak is how many consecutive gangs must use a version to override the registry's main version.
	VersionStreak = 8
)

// target is the number of lanes that should be open for gangs like spec, because of min_warm or a rollout. No two
// targets have the same Spec.Model.
type target struct {
	spec    gang.Spec
	lanes   int
	rollout bool
	// since is when a rollout began. Earlier warm-up gangs do not belong to its target.
	since time.Time
	// tentative is set if the template and lane size come from a single gang. Such a target must not displace lanes
	// of another template or size.
	tentative bool
}

// servedBy reports whether a lane counts toward the target.
func (t *target) servedBy(l Lane) bool {
	// With run_as = "tenant", even a warm-up's lane is private. It must count anyway, or the planner would open lanes forever.
	private := l.Reuse == gang.ReuseNever || l.Reuse == gang.ReuseTenant && l.Tenant != gang.WarmupTenant
	sameShape := l.Template == t.spec.Template && l.GPUs == t.spec.LaneGPUs() && max(1, l.Together.Members) == t.spec.LanesPerLoad()
	return l.Model == t.spec.Model && !private && (t.tentative || sameShape)
}

// ownsGang reports whether a warm-up gang was submitted for this target.
func (t *target) ownsGang(s *gang.Spec) bool {
	return s.Model == t.spec.Model && s.Template == t.spec.Template && s.GPUs == t.spec.LanesPerLoad()*t.spec.LaneGPUs()
}

// targets lists the targets of rollouts and of min_warm. It drops the histories of all other models.
func (p *Planner) targets(s State) (out []target) {
	used := make(map[string]bool)
	history := func(name string) *modelHistory {
		used[name] = true
		return p.historyOf(name, s)
	}
	for _, declared := range p.declared.Warming {
		if t, hasRunner := history(gang.ModelName(declared.Spec.Model)).rolloutTarget(declared, s); hasRunner {
			out = append(out, t)
		}
	}
	for _, m := range s.Models {
		if m.MinWarm == 0 {
			continue
		}
		alike := history(m.Name).commonShape()
		if len(alike) == 0 {
			continue
		}
		t := target{spec: commonPlacement(alike), tentative: len(alike) == 1}
		t.lanes = m.MinWarm * t.spec.LanesPerLoad()
		t.spec.Model = p.versionFor(m.Name, alike)
		if !slices.ContainsFunc(out, func(o target) bool { return o.spec.Model == t.spec.Model }) {
			out = append(out, t)
		}
	}
	maps.DeleteFunc(p.histories, func(name string, _ *modelHistory) bool { return !used[name] })
	return out
}

// versionFor returns the version of a model to keep warm. That is the registry's main version, unless the last
// VersionStreak gangs all chose the same other version.
func (p *Planner) versionFor(name string, gangs []*gang.Spec) string {
	latest := gangs[max(0, len(gangs)-VersionStreak):]
	_, version := gang.SplitModel(latest[0].Model)
	unanimous := !slices.ContainsFunc(latest, func(s *gang.Spec) bool { return s.Model != latest[0].Model })
	if m, registered := declaredModel(p.declared, name); registered && unanimous && version != "" {
		if _, err := m.Find(version); err == nil {
			return latest[0].Model
		}
	}
	return mainVersion(p.declared, name)
}

func declaredModel(d *catalog.Declaration, name string) (catalog.Model, bool) {
	if d != nil {
		if i, found := slices.BinarySearchFunc(d.Models, name, func(m catalog.Model, name string) int { return cmp.Compare(m.Name, name) }); found {
			return d.Models[i], true
		}
	}
	return catalog.Model{}, false
}

// mainVersion returns the Spec.Model that most requests for a model name get.
func mainVersion(d *catalog.Declaration, name string) string {
	if m, registered := declaredModel(d, name); registered {
		return m.Pin(m.Main()).String()
	}
	return name
}

// historyOf returns a model's history. It initializes a new history from the gangs that have already succeeded.
func (p *Planner) historyOf(name string, s State) *modelHistory {
	if p.histories[name] == nil {
		p.histories[name] = new(modelHistory)
		for spec := range s.Succeeded {
			if gang.ModelName(spec.Model) == name {
				p.RecordSuccess(spec)
			}
		}
	}
	return p.histories[name]
}

// RecordSuccess adds a successful gang to its model's history, if the model has one and the gang shares its lanes.
func (p *Planner) RecordSuccess(spec *gang.Spec) {
	if h := p.histories[gang.ModelName(spec.Model)]; h != nil && !spec.Warmup && spec.SharesLanes() {
		h.gangs = append(h.gangs[max(0, len(h.gangs)-historyGangs+1):], new(spec.WarmupSpec()))
	}
}

// modelHistory holds the Spec.WarmupSpec of a model's latest successful gangs, oldest first. The configuration names
// no template or lane size for min_warm, so they are taken from this history. The most common ones are used, because
// any tenant may name any model.
type modelHistory struct{ gangs []*gang.Spec }

// promote credits a newly promoted version with the gangs of the previous main version.
func (h *modelHistory) promote(from, to string) {
	for i := range h.gangs {
		if h.gangs[i].Model == from {
			h.gangs[i].Model = to
		}
	}
}

// commonShape returns the gangs that have the most common template and size.
func (h *modelHistory) commonShape() []*gang.Spec {
	return largestGroup(h.gangs, func(a, b *gang.Spec) bool { return a.GPUs == b.GPUs && a.Template == b.Template })
}

// commonPlacement returns a gang with the most common tier and node requirements.
func commonPlacement(gangs []*gang.Spec) gang.Spec {
	return *largestGroup(gangs, func(a, b *gang.Spec) bool {
		return a.Tier == b.Tier && a.GPU == b.GPU && a.GPUMemoryMiB == b.GPUMemoryMiB &&
			(a.Checkpoint == nil) == (b.Checkpoint == nil) && slices.Equal(a.Nodes, b.Nodes)
	})[0]
}

// rolloutTarget returns the target of a rollout. If the rollout names no template, the target has the most common
// shape of the model's past gangs. It returns false if there are none.
func (h *modelHistory) rolloutTarget(declared catalog.WarmTarget, state State) (target, bool) {
	spec := declared.Spec
	if spec.Template == "" {
		if len(h.gangs) == 0 {
			return target{}, false
		}
		spec = commonPlacement(h.commonShape())
		spec.Model = declared.Spec.Model
		spec.LoadCheck = true
	}
	spec = h.complete(spec, state)
	return target{spec: spec, lanes: declared.Lanes * spec.LanesPerLoad(), rollout: true, since: time.UnixMilli(declared.Since)}, true
}

// complete fills in the node requirements that a rollout's gang lacks, from the model's past gangs on the same
// template. With load_together, it also uses their most common size, because lanes of another size would not serve
// them.
func (h *modelHistory) complete(spec gang.Spec, state State) gang.Spec {
	if spec.GPUsPerNode == 0 && state.LargestNode != nil {
		spec.GPUsPerNode = spec.PerNode(state.LargestNode())
	}
	alike := slices.DeleteFunc(slices.Clone(h.gangs), func(s *gang.Spec) bool { return s.Template != spec.Template })
	if len(alike) == 0 {
		return spec
	}
	usual := commonPlacement(alike)
	spec.Checkpoint = cmp.Or(spec.Checkpoint, usual.Checkpoint)
	spec.GPU = cmp.Or(spec.GPU, usual.GPU)
	spec.GPUMemoryMiB = cmp.Or(spec.GPUMemoryMiB, usual.GPUMemoryMiB)
	spec.Nodes = usual.Nodes
	together := slices.DeleteFunc(alike, func(s *gang.Spec) bool { return !s.LoadTogether || s.LaneGPUs() != spec.LaneGPUs() })
	if len(together) > 0 {
		spec.LoadTogether = true
		spec.GPUs = largestGroup(together, func(a, b *gang.Spec) bool { return a.GPUs == b.GPUs })[0].GPUs
	}
	return spec
}

// largestGroup returns the largest group of gangs that are alike. In a tie, it returns the group that reached that size first.
func largestGroup(gangs []*gang.Spec, alike func(a, b *gang.Spec) bool) (largest []*gang.Spec) {
	groups := make([][]*gang.Spec, len(gangs)) // indexed by the position of each group's first gang
	for _, g := range gangs {
		k := slices.IndexFunc(gangs, func(o *gang.Spec) bool { return alike(g, o) })
		groups[k] = append(groups[k], g)
		if len(groups[k]) > len(largest) {
			largest = groups[k]
		}
	}
	return largest
}

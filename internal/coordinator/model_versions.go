package coordinator

import (
	"cmp"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

const (
	// maxRequestedModels and maxRequestedVersions bound requestedVersions.
	maxRequestedModels   = 1024
	maxRequestedVersions = 8
)

// requestedVersions has the versions that gangs were recently pinned to, by model name, newest
// request last. The engine and the keepers name a version only by a prefix of its digest.
type requestedVersions map[string][]requestedVersion

type requestedVersion struct {
	model, digest string
	// by and seq identify the newest gang that requested it.
	by  gang.ID
	seq uint64
}

func (t requestedVersions) add(g *entry) {
	v := requestedVersion{g.spec.Model, modelDigest(g.spec.Model, g.spec.Pins.Key()), g.rec.ID, g.rec.Seq}
	if v.digest == "" {
		return
	}
	name := gang.ModelName(v.model)
	if t[name] == nil && len(t) >= maxRequestedModels {
		delete(t, slices.MinFunc(sortedIDs(t), func(a, b string) int { return cmp.Compare(t.newest(a).seq, t.newest(b).seq) }))
	}
	if known, ok := t.find(v.model); ok && known.seq > v.seq {
		return // a failover restores gangs in any order
	}
	all := append(slices.DeleteFunc(t[name], func(o requestedVersion) bool { return o.model == v.model }), v)
	slices.SortFunc(all, func(a, b requestedVersion) int { return cmp.Compare(a.seq, b.seq) })
	t[name] = all[max(0, len(all)-maxRequestedVersions):]
}

func (t requestedVersions) newest(name string) requestedVersion { return t[name][len(t[name])-1] }

func (t requestedVersions) find(model string) (requestedVersion, bool) {
	for _, v := range t[gang.ModelName(model)] {
		if v.model == model {
			return v, true
		}
	}
	return requestedVersion{}, false
}

// versionInUse reports whether a version is the one last requested of its model, or its newest gang
// has not ended. A version that was replaced or rolled back soon is neither.
func (t *gangTable) versionInUse(model string) bool {
	v, known := t.versions.find(model)
	g := t.get(v.by)
	return known && (v == t.versions.newest(gang.ModelName(model)) || g != nil && !g.rec.State.Terminal())
}

// isVersion reports whether a Spec.Model names the version with this digest.
func isVersion(model, digest string) bool {
	_, version := gang.SplitModel(model)
	return version != "" && strings.HasPrefix(digest, version)
}

// modelDigest returns the model's part of a Pins.Key, which comes first, or "".
func modelDigest(model, pins string) string {
	if first, _, _ := strings.Cut(pins, "+"); isVersion(model, first) {
		return first
	}
	return ""
}

// imageDigest returns the rest of a Pins.Key.
func imageDigest(model, pins string) string {
	return strings.TrimPrefix(pins[len(modelDigest(model, pins)):], "+")
}

// pinsOf returns the pins that a lane would have with another model, or false if its version is unknown.
func (p *lanePool) pinsOf(l *lane, model string) (pins gang.Pins, known bool) {
	if _, version := gang.SplitModel(model); version != "" {
		digest := p.digestOf(l.rec.Node, model)
		if digest == "" {
			return nil, false
		}
		pins = gang.Pins{{Kind: gang.PinModel, Digest: digest}}
	}
	if image := imageDigest(l.rec.Model, l.rec.Pins); image != "" {
		pins = append(pins, gang.Pin{Kind: gang.PinImage, Digest: image})
	}
	return pins, true
}

// digestOf falls back to the node's cache, because a lane outlives the gangs that requested its models.
func (p *lanePool) digestOf(node, model string) string {
	if v, known := p.gangs.versions.find(model); known {
		return v.digest
	}
	for _, cached := range p.caches.copies(node) {
		if isVersion(model, cached.Digest) {
			return cached.Digest
		}
	}
	return ""
}

package gangs

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// maxRequestedModels and maxRequestedVersions limit the size of requestedVersions.
	maxRequestedModels   = 1024
	maxRequestedVersions = 8
)

// requestedVersions holds the versions that gangs were recently pinned to. It is keyed by model name, and each list
// has the newest request last. It supplies full digests, because the engine and the keepers name a version only by a
// prefix of its digest.
type requestedVersions map[string][]requestedVersion

type requestedVersion struct {
	model, digest string
	// gangID and seq identify the newest gang that requested the version.
	gangID gang.ID
	seq    uint64
}

func (versions requestedVersions) add(g *Gang) {
	v := requestedVersion{g.spec.Model, lanes.ModelDigest(g.spec.Model, g.spec.Pins.Key()), g.rec.ID, g.rec.Seq}
	if v.digest == "" {
		return
	}
	name := gang.ModelName(v.model)
	if versions[name] == nil && len(versions) >= maxRequestedModels {
		delete(versions, slices.MinFunc(step.SortedKeys(versions), func(a, b string) int { return cmp.Compare(versions.newest(a).seq, versions.newest(b).seq) }))
	}
	if known, ok := versions.find(v.model); ok && known.seq > v.seq {
		return // a failover restores gangs in any order
	}
	all := append(slices.DeleteFunc(versions[name], func(o requestedVersion) bool { return o.model == v.model }), v)
	slices.SortFunc(all, func(a, b requestedVersion) int { return cmp.Compare(a.seq, b.seq) })
	versions[name] = all[max(0, len(all)-maxRequestedVersions):]
}

func (versions requestedVersions) newest(name string) requestedVersion {
	return versions[name][len(versions[name])-1]
}

func (versions requestedVersions) find(model string) (requestedVersion, bool) {
	for _, v := range versions[gang.ModelName(model)] {
		if v.model == model {
			return v, true
		}
	}
	return requestedVersion{}, false
}

// VersionInUse reports whether a version is the most recently requested version of its model, or the newest gang that
// requested it has not ended. Both soon become false for a version that was replaced or rolled back.
func (x *Index) VersionInUse(model string) bool {
	v, known := x.versions.find(model)
	g := x.Get(v.gangID)
	return known && (v == x.versions.newest(gang.ModelName(model)) || g != nil && !g.rec.State.Terminal())
}

// VersionDigest implements lanes.Gangs.
func (x *Index) VersionDigest(model string) string {
	v, _ := x.versions.find(model)
	return v.digest
}

package catalog

import (
	"slices"
	"strings"
)

const (
	// layeredSuffix is appended to the Source of an image that is stored as layers. Without it, the image is a SIF file.
	layeredSuffix = "#layers"
	// maxAliases keeps a record within one Consul transaction.
	maxAliases = 128
)

// Alias maps a tag or index digest to the version that it last pointed to. Aliases are only a cache, so losing one
// costs a lookup.
type Alias struct {
	Name    string `json:"name"`
	Version string `json:"version"`
}

// LayeredSource returns the Source of an image that is stored as layers.
func LayeredSource(repository, digest string) string {
	return repository + "@" + digest + layeredSuffix
}

// Origin returns Source without layeredSuffix, for display.
func (v Version) Origin() string { return strings.TrimSuffix(v.Source, layeredSuffix) }

// OCIDigest returns the digest of an image's manifest in its registry.
func (v Version) OCIDigest() string {
	_, digest, _ := strings.Cut(v.Origin(), "@")
	return digest
}

// Image returns the version that has the given OCI digest or alias.
func (m Model) Image(id string) (Version, bool) {
	for _, v := range m.Versions {
		if id != "" && v.OCIDigest() == id || slices.Contains(m.Aliases, Alias{id, v.Digest}) {
			return v, true
		}
	}
	return Version{}, false
}

// ClearNeedsGrant records that the tenant can read an image without the agent's credentials.
func (m *Model) ClearNeedsGrant(digest string) {
	if i := m.versionIndex(digest); i >= 0 {
		m.Versions = slices.Clone(m.Versions)
		m.Versions[i].NeedsGrant = false
	}
}

// SetAlias points a name at a version, or removes the alias if version is empty. It may drop the oldest alias.
func (m *Model) SetAlias(name, version string) {
	if slices.Contains(m.Aliases, Alias{name, version}) {
		return
	}
	m.Aliases = slices.DeleteFunc(slices.Clone(m.Aliases), func(a Alias) bool { return a.Name == name || !m.Has(a.Version) })
	if version != "" {
		m.Aliases = append(m.Aliases[max(0, len(m.Aliases)+1-maxAliases):], Alias{name, version})
	}
}

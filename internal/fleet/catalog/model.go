// Package catalog holds the names, versions and rollout state of the model registry. It does no I/O.
package catalog

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// Prefix starts the Consul key of every Model.
	Prefix = "models/"
	// ImagePrefix starts the name of a container image. The OCI reference follows.
	ImagePrefix = "image:"
	// ImageFile is the SIF file of an image that an earlier release stored.
	ImageFile = "image.sif"

	// These limits keep a record within one Consul transaction.
	maxVersions    = 256
	maxSourceBytes = 512
)

// Errors that callers of the registry distinguish. An invalid request returns a *gang.RefusedError.
var (
	ErrNotFound     = errors.New("not in the registry")
	ErrInUse        = errors.New("in use")
	ErrMissingPiece = errors.New("a piece has not been uploaded")
	ErrStore        = errors.New("blob store error")
	ErrConverting   = errors.New("still being imported")
)

// Version is an immutable set of files.
type Version struct {
	Digest string `json:"digest"`
	Bytes  int64  `json:"bytes"`
	Files  int    `json:"files"`
	// Pushed is when the version was added, in Unix milliseconds.
	Pushed int64 `json:"pushed_ms"`
	// Source is a Hugging Face commit or the digest of an OCI image.
	Source string `json:"source,omitempty"`
	// Run is the first gang from which the files were pushed, or the zero value.
	Run Run `json:"run,omitzero"`
	// Used is roughly when a gang last used a tenant's image, in Unix milliseconds. It is 0 if there was no use after Pushed.
	Used int64 `json:"used_ms,omitempty"`
	// Unpacked is the additional disk space that an image's unpacked layers use on a node.
	Unpacked int64 `json:"unpacked,omitempty"`
	// NeedsGrant is set while a tenant has read its image only through a grant. A grant is the policy that lets the
	// tenant pull with the agent's credentials.
	NeedsGrant bool `json:"needs_grant,omitempty"`
}

// Model is the stored record of a model or image name, with its versions. Current, Previous and Rollout.Digest are
// digests, and must be empty or listed in Versions. Current is never empty in a stored record.
type Model struct {
	Schema   int       `json:"v"`
	Name     string    `json:"name"`
	Versions []Version `json:"versions"`
	Current  string    `json:"current"`
	Previous string    `json:"previous,omitempty"`
	Rollout  Rollout   `json:"rollout,omitzero"`
	Aliases  []Alias   `json:"aliases,omitempty"`
}

// Usage describes which gangs, lanes and videos depend on a version, and which nodes have it.
type Usage struct {
	weights.Status
	Videos int
}

// Status is a model with the usage of each version, in the same order.
type Status struct {
	Model
	Usage []Usage
	// Waiting is the reason why the rollout has not reached its next phase.
	Waiting string
}

// Key returns the Consul key of a name.
func Key(name string) string { return Prefix + strings.ReplaceAll(name, "/", "~") }

// CheckName refuses a name that a gang file or a URL could not refer to.
func CheckName(name string) error {
	if !gang.IsLabel(name) || strings.ContainsAny(name[:1], "._/-") {
		return gang.RefuseField("name", "%.80q is not a valid model name: use up to %d letters, digits, '.', '_', '-' and '/', starting with a letter or digit", name, gang.MaxLabelLen)
	}
	return nil
}

// Decode parses and validates a record.
func Decode(key string, value []byte) (Model, error) {
	var m Model
	err := gang.Decode(key, value, &m, m.validate)
	return m, err
}

func (m *Model) validate(key string) error {
	switch {
	case key != Key(m.Name):
		return fmt.Errorf("it describes %q", m.Name)
	case slices.ContainsFunc(m.Versions, func(v Version) bool { return !weights.IsSum(v.Digest) || v.Bytes < 0 }):
		return errors.New("it has an invalid version")
	case !m.Has(m.Current), m.Previous != "" && !m.Has(m.Previous), m.Rollout.Active() && !m.Has(m.Rollout.Digest):
		return errors.New("it refers to a version that it does not list")
	}
	return nil
}

func (m Model) versionIndex(digest string) int {
	return slices.IndexFunc(m.Versions, func(v Version) bool { return v.Digest == digest })
}

// Has reports whether a version has this digest.
func (m Model) Has(digest string) bool { return m.versionIndex(digest) >= 0 }

// Find returns the digest that starts with prefix. An empty prefix means the current version.
func (m Model) Find(prefix string) (digest string, err error) {
	if prefix == "" {
		return m.Current, nil
	}
	for _, v := range m.Versions {
		if !strings.HasPrefix(v.Digest, prefix) {
			continue
		}
		if digest != "" {
			return "", gang.RefuseField("version", "%s@%s matches several versions: give more digits", m.Name, prefix)
		}
		digest = v.Digest
	}
	if digest == "" {
		return "", fmt.Errorf("version %s@%.64s is %w", m.Name, prefix, ErrNotFound)
	}
	return digest, nil
}

// Pin returns the pin of one of the model's versions.
func (m Model) Pin(digest string) gang.Pin {
	v := m.Versions[m.versionIndex(digest)]
	pin := gang.Pin{Kind: gang.PinModel, Name: m.Name, Digest: digest, Bytes: v.Bytes, Unpacked: v.Unpacked}
	if strings.HasPrefix(m.Name, ImagePrefix) || m.Owner() != "" {
		pin.Kind = gang.PinImage
		pin.Layered = strings.HasSuffix(v.Source, layeredSuffix)
	}
	return pin
}

// Add adds a version. The first version becomes current. A version that is already listed only gets v's run, if it has none.
func (m *Model) Add(v Version) error {
	switch i := m.versionIndex(v.Digest); {
	case i >= 0:
		m.Versions = slices.Clone(m.Versions)
		m.Versions[i].Run = cmp.Or(m.Versions[i].Run, v.Run)
		return nil
	case len(m.Versions) >= maxVersions:
		return gang.Refuse("%s has reached the limit of %d versions: remove old ones", m.Name, maxVersions)
	case len(gang.Encode(v.Source)) > maxSourceBytes:
		return gang.RefuseField("source", "exceeds %d bytes", maxSourceBytes)
	case len(m.Versions) == 0:
		m.Current = v.Digest
	}
	m.Versions = append(slices.Clip(m.Versions), v)
	return nil
}

// Remove drops a version. It fails if new requests can still resolve to that version.
func (m *Model) Remove(digest string) error {
	if digest == m.Current && m.Owner() == "" { // a tenant's image is exempt, because gangs always select it by digest
		return fmt.Errorf("%s is %w as the current version: promote another, or remove the whole model", m.Pin(digest), ErrInUse)
	}
	if digest == m.Rollout.Digest && m.Rollout.Phase == Halted {
		m.Rollout = Rollout{}
	}
	switch digest {
	case m.Rollout.Digest:
		return fmt.Errorf("%s is %w by a rollout: roll back first", m.Pin(digest), ErrInUse)
	case m.Previous:
		m.Previous = ""
	}
	m.Versions = slices.DeleteFunc(slices.Clone(m.Versions), func(v Version) bool { return v.Digest == digest })
	if digest == m.Current && len(m.Versions) > 0 {
		m.Current = m.Versions[0].Digest
	}
	return nil
}

// MarkUsed sets a version's Used. It does nothing if the version is not listed.
func (m *Model) MarkUsed(digest string, millis int64) {
	if i := m.versionIndex(digest); i >= 0 {
		m.Versions = slices.Clone(m.Versions)
		m.Versions[i].Used = millis
	}
}

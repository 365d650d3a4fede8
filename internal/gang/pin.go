package gang

import (
	"slices"
	"strings"
)

// PinKind says what a pinned manifest holds.
type PinKind string

// The kinds. A gang has at most one pin of each.
const (
	PinModel PinKind = "model"
	PinImage PinKind = "image"
)

// Pin names an immutable version of files that must be on a node before a member starts there.
type Pin struct {
	Kind PinKind `json:"kind"`
	// Name is for display only.
	Name string `json:"name"`
	// Digest is the SHA-256 of the manifest, in hexadecimal.
	Digest string `json:"digest"`
	// Bytes is the disk space that the files take.
	Bytes int64 `json:"bytes"`
	// Layered marks an image that is stored as OCI layers. Releases up to 0.3 stored SIF files.
	Layered bool `json:"layered,omitempty"`
	// Unpacked is the additional disk space that the unpacked layers take on a node, in bytes.
	Unpacked int64 `json:"unpacked,omitempty"`
}

// DiskBytes returns the space that the version takes in an otherwise empty cache.
func (p Pin) DiskBytes() int64 { return p.Bytes + p.Unpacked }

// shortDigestLen is how much of a digest is displayed.
const shortDigestLen = 12

// TenantImagePrefix starts the pin name of an image that a tenant supplied. TENANT:REPOSITORY follows. A gang's model
// cannot contain a colon, so no gang can request such an image as its model.
const TenantImagePrefix = "tenant-image:"

// Private reports whether the version is a tenant's own image.
func (p Pin) Private() bool { return strings.HasPrefix(p.Name, TenantImagePrefix) }

// String returns the name and the start of the digest. For a private version it returns neither, because the text
// appears in wait reasons, which viewer tokens can read.
func (p Pin) String() string {
	if p.Private() {
		return "the tenant's image"
	}
	return p.Name + "@" + p.Digest[:min(len(p.Digest), shortDigestLen)]
}

// Pins are the versions that a gang was accepted with.
type Pins []Pin

// Key returns a string that identifies the list of versions. It is "" for an empty list.
func (ps Pins) Key() string {
	digests := make([]string, len(ps))
	for i, p := range ps {
		digests[i] = p.Digest
	}
	return strings.Join(digests, "+")
}

// Bytes returns the total DiskBytes of the pins.
func (ps Pins) Bytes() (n int64) {
	for _, p := range ps {
		n += p.DiskBytes()
	}
	return n
}

// Public returns a copy without tenants' own images.
func (ps Pins) Public() Pins { return slices.DeleteFunc(slices.Clone(ps), Pin.Private) }

// String lists the pins for display.
func (ps Pins) String() string {
	names := make([]string, len(ps))
	for i, p := range ps {
		names[i] = p.String()
	}
	return strings.Join(names, " and ")
}

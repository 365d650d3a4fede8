package gang

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
)

// FieldImageAuth and FieldWorkDir name attributes of a gang. A template must allow the override "image" for the
// first, and "command" for the second.
const (
	FieldImageAuth = "image_auth"
	FieldWorkDir   = "work_dir"
)

const (
	// DockerHub is the default registry of an image reference.
	DockerHub = "docker.io"

	// maxImageNameBytes limits a reference without its digest.
	maxImageNameBytes = 300
	maxPasswordBytes  = 16 << 10
	maxWorkDirBytes   = 1024
)

// These patterns follow the grammar of github.com/distribution/reference, but accept only SHA-256 digests.
var (
	imageRegistry      = regexp.MustCompile(`^([a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*|\[[0-9a-f:]+\])(:[0-9]{1,5})?$`)
	imagePathTagDigest = regexp.MustCompile(`^([a-z0-9]+(?:(?:[._/]|__|-+)[a-z0-9]+)*)(?::(\w[\w.-]{0,127}))?(?:@(sha256:[0-9a-f]{64}))?$`)
)

// RegistryAuth holds the credentials for a gang's image.
type RegistryAuth struct {
	Username string `json:"username"`
	Password string `json:"password"`
}

// Format omits the password, so that no log or error can contain it.
func (a RegistryAuth) Format(f fmt.State, _ rune) { fmt.Fprint(f, a.Username) }

// ImageRef is a normalized OCI reference. It has a tag, a digest or both.
type ImageRef struct{ Registry, Path, Tag, Digest string }

// ParseImage normalizes a reference as Docker does: python means docker.io/library/python:latest.
func ParseImage(reference string) (ref ImageRef, ok bool) {
	ref.Registry = DockerHub
	rest := reference
	if first, after, found := strings.Cut(reference, "/"); found && (strings.ContainsAny(first, ".:") || first == "localhost") {
		ref.Registry = strings.ToLower(first)
		rest = after
	}
	name, _, _ := strings.Cut(reference, "@")
	parts := imagePathTagDigest.FindStringSubmatch(rest)
	if parts == nil || len(name) > maxImageNameBytes || !imageRegistry.MatchString(ref.Registry) || !isASCII(name) {
		return ImageRef{}, false
	}
	ref.Path = parts[1]
	ref.Tag = parts[2]
	ref.Digest = parts[3]
	if ref.Registry == "index."+DockerHub {
		ref.Registry = DockerHub
	}
	if ref.Registry == DockerHub && !strings.Contains(ref.Path, "/") {
		ref.Path = "library/" + ref.Path
	}
	if ref.Digest == "" {
		ref.Tag = cmp.Or(ref.Tag, "latest")
	}
	return ref, true
}

// isASCII reports whether s has only ASCII characters. ParseImage needs it because ToLower turns some other letters into ASCII.
func isASCII(s string) bool { return !strings.ContainsFunc(s, func(r rune) bool { return r >= 0x80 }) }

// Repository returns REGISTRY/PATH.
func (r ImageRef) Repository() string { return r.Registry + "/" + r.Path }

// String returns the repository with the digest, or else with the tag.
func (r ImageRef) String() string {
	if r.Digest != "" {
		return r.Repository() + "@" + r.Digest
	}
	return r.Repository() + ":" + r.Tag
}

// OwnImage returns the image in the gang's overrides. It returns false if there is none, or if the reference is invalid.
func (s *Spec) OwnImage() (ImageRef, bool) {
	if s.Overrides == nil || s.Overrides.Image == "" {
		return ImageRef{}, false
	}
	return ParseImage(s.Overrides.Image)
}

// PinOwnImage adds pin to the gang's pins, and appends the OCI digest to its image reference, so that a rerun uses
// the same version. It drops the registry credentials. Shallow copies of s are not affected.
func (s *Spec) PinOwnImage(pin Pin, digest string) {
	o := *s.Overrides
	name, _, _ := strings.Cut(o.Image, "@")
	o.Image = name + "@" + digest
	o.ImageAuth = nil
	s.Overrides = &o
	s.Pins = append(s.Pins[:len(s.Pins):len(s.Pins)], pin)
}

// These node attributes are "true" if the node can run images. Otherwise their value says why it cannot.
const (
	ImagesAttribute = "driver.gang.images" // covers both runtimes
	SIFAttribute    = "driver.gang.sif_images"
)

// ImageRuntime is the set of runtimes that a node needs for an image.
type ImageRuntime int

// The runtimes.
const (
	NoRuntime      ImageRuntime = 0
	SIFRuntime     ImageRuntime = 1 // for the images that release 0.3 and earlier stored
	BuiltinRuntime ImageRuntime = 2 // for layered images
)

// Runtime returns the runtime that a node needs to use the pinned version.
func (p Pin) Runtime() ImageRuntime {
	switch {
	case p.Layered:
		return BuiltinRuntime
	case p.Kind == PinImage:
		return SIFRuntime
	}
	return NoRuntime
}

// Runtime returns the runtimes that a node needs to run the gang's image.
func (s *Spec) Runtime() (r ImageRuntime) {
	for _, pin := range s.Pins {
		r |= pin.Runtime()
	}
	return r
}

// IsReservedEnv reports whether only gangd or Nomad may set a variable. An image, a node or a secret may not.
func IsReservedEnv(name string) bool { return reservedEnv.MatchString(name) }

func (o *Overrides) validateImage(f *fieldErrors) {
	// The error does not repeat the value, because a URL may contain a password.
	if _, ok := ParseImage(o.Image); !ok && o.Image != "" {
		f.addInvalid(OverrideImage, `must be a reference such as "python:3.13" or "registry.example/team/app@sha256:DIGEST", of at most %d bytes, with a lowercase repository and no scheme or credentials`, maxImageNameBytes)
	}
	switch a := o.ImageAuth; {
	case a == nil:
	case o.Image == "":
		f.addInvalid(FieldImageAuth, "requires image")
	case a.Username == "" || a.Password == "" || len(a.Username)+len(a.Password) > maxPasswordBytes:
		f.addInvalid(FieldImageAuth, "needs a username and a password, of at most %d bytes together", maxPasswordBytes)
	}
	if len(o.WorkDir) > maxWorkDirBytes || strings.ContainsRune(o.WorkDir, 0) {
		f.addInvalid(FieldWorkDir, "must be a path of at most %d bytes", maxWorkDirBytes)
	}
}

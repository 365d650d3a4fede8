package gang

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
)

// Attributes that the overrides "image" and "command" govern.
const (
	FieldImageAuth = "image_auth"
	FieldWorkDir   = "work_dir"
)

const (
	// DockerHub is the registry of a reference that names none.
	DockerHub = "docker.io"

	// maxImageNameBytes limits a reference without its digest.
	maxImageNameBytes = 300
	maxPasswordBytes  = 16 << 10
	maxWorkDirBytes   = 1024
)

// The grammar of references is that of github.com/distribution/reference, with SHA-256 only.
var (
	imageRegistry = regexp.MustCompile(`^([a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*|\[[0-9a-f:]+\])(:[0-9]{1,5})?$`)
	imageRest     = regexp.MustCompile(`^([a-z0-9]+(?:(?:[._/]|__|-+)[a-z0-9]+)*)(?::(\w[\w.-]{0,127}))?(?:@(sha256:[0-9a-f]{64}))?$`)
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
	parts := imageRest.FindStringSubmatch(rest)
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

// isASCII excludes the letters that ToLower would turn into ASCII.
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

// OwnImage returns the image that the gang itself names, if it names a valid one.
func (s *Spec) OwnImage() (ImageRef, bool) {
	if s.Overrides == nil || s.Overrides.Image == "" {
		return ImageRef{}, false
	}
	return ParseImage(s.Overrides.Image)
}

// PinOwnImage adds the stored version to the gang, and the OCI digest to its reference, so that a
// rerun finds the same version. It drops the credentials, and changes nothing that s shares.
func (s *Spec) PinOwnImage(pin Pin, digest string) {
	o := *s.Overrides
	name, _, _ := strings.Cut(o.Image, "@")
	o.Image = name + "@" + digest
	o.ImageAuth = nil
	s.Overrides = &o
	s.Pins = append(s.Pins[:len(s.Pins):len(s.Pins)], pin)
}

// Node attributes that are "true", or else say why the node lacks a runtime.
const (
	ImagesAttribute = "driver.gang.images" // for both runtimes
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

// Runtime returns what a node needs to use the version.
func (p Pin) Runtime() ImageRuntime {
	switch {
	case p.Layered:
		return BuiltinRuntime
	case p.Kind == PinImage:
		return SIFRuntime
	}
	return NoRuntime
}

// Runtime returns what a node needs to run the gang's image.
func (s *Spec) Runtime() (r ImageRuntime) {
	for _, pin := range s.Pins {
		r |= pin.Runtime()
	}
	return r
}

// IsReservedEnv reports whether a variable comes from gangd or Nomad, and never from an image, a node or a secret.
func IsReservedEnv(name string) bool { return reservedEnv.MatchString(name) }

func (o *Overrides) validateImage(f *fieldErrors) {
	// The value is not quoted, because a URL may contain a password.
	if _, ok := ParseImage(o.Image); !ok && o.Image != "" {
		f.invalid(OverrideImage, `must be a reference such as "python:3.13" or "registry.example/team/app@sha256:DIGEST", of at most %d bytes, with a lowercase repository and no scheme or credentials`, maxImageNameBytes)
	}
	switch a := o.ImageAuth; {
	case a == nil:
	case o.Image == "":
		f.invalid(FieldImageAuth, "requires image")
	case a.Username == "" || a.Password == "" || len(a.Username)+len(a.Password) > maxPasswordBytes:
		f.invalid(FieldImageAuth, "needs a username and a password, of at most %d bytes together", maxPasswordBytes)
	}
	if len(o.WorkDir) > maxWorkDirBytes || strings.ContainsRune(o.WorkDir, 0) {
		f.invalid(FieldWorkDir, "must be a path of at most %d bytes", maxWorkDirBytes)
	}
}

package policy

import (
	"cmp"
	"slices"
	"strings"

	"github.com/ryanuber/go-glob"

	"github.com/gangd/gangd/internal/gang"
)

// Defaults of max_image_size and max_images.
const (
	defaultImageMiB   = 40 << 10
	defaultImageCount = 16
)

// Images limits the container images that a tenant's gangs specify themselves.
type Images struct {
	// Registries holds patterns of the form HOST or HOST/PATH, in which * matches any text. An empty list allows nothing.
	Registries []string
	// Credentials holds patterns of the same form, for the repositories that are pulled with the agent's Docker credentials.
	Credentials []string
	// MaxMiB and MaxCount are 0 if they are not configured. Use Bytes and Count, which apply the defaults.
	MaxMiB, MaxCount int
}

// Bytes returns the size limit for an image's layers, both as downloaded and as unpacked.
func (limits Images) Bytes() int64 { return int64(cmp.Or(limits.MaxMiB, defaultImageMiB)) << 20 }

// Count returns the limit on the tenant's stored images.
func (limits Images) Count() int { return cmp.Or(limits.MaxCount, defaultImageCount) }

// Allows reports whether a gang may use the image.
func (limits Images) Allows(ref gang.ImageRef) bool { return matchesRepository(limits.Registries, ref) }

// GrantsCredentials reports whether the image may be pulled with the agent's Docker credentials.
func (limits Images) GrantsCredentials(ref gang.ImageRef) bool {
	return matchesRepository(limits.Credentials, ref)
}

// matchesRepository matches host and path separately, so that *.example.com does not match other.org/a.example.com.
func matchesRepository(patterns []string, ref gang.ImageRef) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		host, path, _ := strings.Cut(pattern, "/")
		return glob.Glob(host, ref.Registry) && glob.Glob(cmp.Or(path, "*"), ref.Path)
	})
}

// AllowsHost reports whether any repository of a host is allowed.
func (limits Images) AllowsHost(name string) bool {
	return slices.ContainsFunc(limits.Registries, func(pattern string) bool {
		host, _, _ := strings.Cut(pattern, "/")
		return glob.Glob(host, name)
	})
}

// Check returns a *gang.RefusedError if the gang names an image that is not allowed.
func (limits Images) Check(s *gang.Spec) error {
	ref, named := s.OwnImage()
	if !named || limits.Allows(ref) {
		return nil
	}
	return NotAllowed.Refuse(gang.OverrideImage, "tenant %q may not use images from %s (allowed: %s); %s",
		s.Tenant, ref.Repository(), cmp.Or(strings.Join(limits.Registries, ", "), "none"), Remedy("image_registries", "tenant", s.Tenant))
}

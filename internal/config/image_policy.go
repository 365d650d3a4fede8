package config

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/policy"
)

const (
	// maxImageMiB limits max_image_size, so that an image always fits in the manifest of one version in the model registry.
	maxImageMiB = 1 << 20
	// maxImages is the number of versions that one name in the model registry holds.
	maxImages = 256
)

// registryPattern matches a valid entry of image_registries. An entry must have a host, because it is compared with
// normalized image references, which always have one.
var registryPattern = regexp.MustCompile(`^(localhost|[a-z0-9.:\[\]*-]*[.:*][a-z0-9.:\[\]*-]*)(/[a-z0-9._/*-]*[a-z0-9*])?$`)

func registryPatterns(v any) ([]string, error) {
	patterns, err := decode.Texts(v)
	for _, pattern := range patterns {
		if !registryPattern.MatchString(pattern) {
			return nil, fmt.Errorf(`must list lowercase patterns without tags, such as "ghcr.io" or "docker.io/pytorch/*", but has %q`, pattern)
		}
	}
	return patterns, err
}

// credentialPatterns is like registryPatterns, but refuses wildcards in the host. A Docker credential helper may
// return the same token for any host, so a tenant could otherwise receive that token by naming its own server.
func credentialPatterns(v any) ([]string, error) {
	patterns, err := registryPatterns(v)
	for _, pattern := range patterns {
		host, _, _ := strings.Cut(pattern, "/")
		if strings.Contains(host, "*") {
			return nil, fmt.Errorf("must name each host in full, because it receives the agent's credentials, but has %q", pattern)
		}
	}
	return patterns, err
}

func imagePolicy(p *policy.Images) []attribute {
	return []attribute{
		{name: "image_registries", def: "none",
			doc: "The registries from which a gang may name its own `image`, as patterns of the form `HOST` or `HOST/PATH`, such as " +
				"`ghcr.io`, `docker.io/pytorch/*` or `*`. References are normalized first, so `python` is `docker.io/library/python`.",
			set: decode.Into(&p.Registries, registryPatterns)},
		{name: "image_credentials", def: "none",
			doc: "The repositories that the tenant pulls with the [agent's Docker credentials](../guides/models.md#private-registries), " +
				"unless a gang has its own. The patterns are those of `image_registries`, which must also allow the image, but a host " +
				"cannot contain `*`.",
			set: decode.Into(&p.Credentials, credentialPatterns)},
		{name: "max_image_size", def: fmt.Sprintf("%d GiB", policy.Images{}.Bytes()>>30),
			doc: "Limits an image's compressed layers before the download, and their files before unpacking. Each entry counts 4 KiB " +
				"extra, as does each parent directory that it does not share with the previous entry.",
			set: func(v any) error {
				if err := decode.Into(&p.MaxMiB, decode.MiB(maxImageMiB))(v); err != nil || p.MaxMiB > 0 {
					return err
				}
				return errors.New("must be at least 1MiB")
			}},
		{name: "max_images", set: intBetween(&p.MaxCount, 1, maxImages), def: fmt.Sprintf("`%d`", policy.Images{}.Count()),
			doc: "The maximum number of images stored for the tenant. A new image replaces the least recently used one that no " +
				"unfinished gang needs."},
	}
}

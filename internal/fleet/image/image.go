// Package image reads OCI images from their registries, and validates their layers in a confined process.
// Errors that a retry cannot fix are *gang.RefusedError.
package image

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"runtime"
	"slices"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
)

const (
	// MaxLayers is the maximum number of layers in an image.
	MaxLayers = 256
	// resolveTimeout must be less than the API's timeout, because an API request waits for Resolve.
	resolveTimeout  = 15 * time.Second
	resolveAttempts = 2
	maxConfigBytes  = 1 << 20
)

// Blob is a compressed layer or a configuration.
type Blob struct {
	SHA256 string
	Bytes  int64
}

// Path returns the layer's path within a version.
func (b Blob) Path() string { return catalog.TenantImageDir + "/layers/" + b.SHA256 }

// Image is a resolved reference. It is not safe for concurrent use.
type Image struct {
	// Target is the digest that the reference points to. If that is an index, Digest is the digest of its image for
	// this machine's architecture. Otherwise the two are equal.
	Target, Digest string
	// Layers lists each layer once.
	Layers []Blob

	pull       catalog.Pull
	repo       name.Repository
	config     Blob
	layerPaths []string // see catalog.ImageConfig.Layers
	// session is the authenticated transport. It is nil after a failure, so that the next request logs in again.
	session http.RoundTripper
	// anonymous is set if the last login had no credentials.
	anonymous bool
}

// Resolve looks up a reference, and refuses a manifest that exceeds a limit. If isStored returns true for a digest,
// Resolve stops early and returns no layers, because Docker Hub counts each GET of a manifest as a pull.
func Resolve(ctx context.Context, pull catalog.Pull, isStored func(digest string) bool) (*Image, error) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	ref, err := name.ParseReference(pull.Ref.String())
	host := pull.Ref.Registry
	if host == gang.DockerHub {
		host = name.DefaultRegistry
	}
	if err != nil || ref.Context().RegistryStr() != host {
		return nil, gang.RefuseField("image", "%s is not a valid reference", pull.Ref)
	}
	im := &Image{pull: pull, repo: ref.Context()}
	for attempt := 1; ; attempt++ { // retry, so that one failed request does not select an outdated image
		err := im.resolve(ctx, ref, isStored)
		if err == nil {
			return im, nil
		}
		cause := im.pullError(err)
		if !errors.Is(cause, ErrUnavailable) || errors.As(cause, new(*CredentialsError)) {
			return nil, cause
		}
		if attempt == resolveAttempts || httpStatusOf(err) == http.StatusTooManyRequests || retry.Sleep(ctx, firstBackoff) != nil {
			if im.Target != "" && pull.Ref.Digest == "" {
				cause = fmt.Errorf("the tag now points to %.19s, but %w", im.Target, cause)
			}
			return nil, cause
		}
	}
}

func (im *Image) login(ctx context.Context) error {
	auth, err := im.credentials(ctx)
	if err != nil {
		return err
	}
	im.anonymous = auth == authn.Anonymous
	im.session, err = transport.NewWithContext(ctx, im.repo.Registry, auth, guard{im.repo.RegistryStr(), im.pull.Policy}, []string{im.repo.Scope(transport.PullScope)})
	return err
}

func (im *Image) resolve(ctx context.Context, ref name.Reference, isStored func(string) bool) error {
	if err := im.login(ctx); err != nil {
		return err
	}
	options := []remote.Option{remote.WithContext(ctx), remote.WithTransport(im.session), remote.WithPlatform(v1.Platform{OS: "linux", Architecture: runtime.GOARCH})}
	switch head, err := remote.Head(ref, options...); {
	case err == nil && isStored(head.Digest.String()):
		im.Target = head.Digest.String()
		im.Digest = head.Digest.String()
		return nil
	case err == nil:
		im.Target = head.Digest.String()
	case !slices.Contains([]int{0, http.StatusBadRequest, http.StatusMethodNotAllowed, http.StatusNotImplemented}, httpStatusOf(err)):
		return err // fall back to GET only if the server lacks proper support for HEAD
	}
	target, err := remote.Get(ref, options...)
	if err != nil {
		return err
	}
	selected, err := target.Image()
	if err != nil {
		return err
	}
	digest, err := selected.Digest()
	im.Target = target.Digest.String()
	im.Digest = digest.String()
	if err != nil || isStored(im.Digest) {
		return err
	}
	manifest, err := selected.Manifest()
	if err != nil {
		return err
	}
	return im.setManifest(manifest)
}

// setManifest checks a manifest against the limits, and records its configuration and layers.
func (im *Image) setManifest(m *v1.Manifest) error {
	ref := im.pull.Ref
	remaining := im.pull.Policy.Bytes()
	switch {
	case !m.Config.MediaType.IsConfig() || len(m.Layers) == 0:
		return gang.RefuseField("image", "%s is not a container image, or has no layers", ref)
	case len(m.Layers) > MaxLayers || m.Config.Size <= 0 || m.Config.Size > maxConfigBytes:
		return gang.RefuseField("image", "%s has more than %d layers, or more than %d bytes of configuration", ref, MaxLayers, maxConfigBytes)
	}
	for _, d := range append([]v1.Descriptor{m.Config}, m.Layers...) {
		switch {
		case len(d.URLs) > 0:
			return gang.RefuseField("image", "%s has foreign layers, which are stored outside its registry; push all layers to the registry", ref)
		case d.Size < 0 || d.Size > remaining:
			return TooLarge(im.pull, "compressed")
		case d.Digest.Algorithm != "sha256":
			return gang.RefuseField("image", "%s has a digest that is not SHA-256", ref)
		}
		remaining -= d.Size
	}
	im.config = Blob{m.Config.Digest.Hex, m.Config.Size}
	for _, d := range m.Layers {
		layer := Blob{d.Digest.Hex, d.Size}
		im.layerPaths = append(im.layerPaths, layer.Path())
		if !slices.Contains(im.Layers, layer) {
			im.Layers = append(im.Layers, layer)
		}
	}
	return nil
}

// Config downloads the image's configuration.
func (im *Image) Config(ctx context.Context) (none catalog.ImageConfig, _ error) {
	var data bytes.Buffer
	if err := im.download(ctx, im.config, &data); err != nil {
		return none, err
	}
	var file v1.ConfigFile
	if err := json.Unmarshal(data.Bytes(), &file); err != nil {
		return none, ContentError{gang.RefuseField("image", "%s has an invalid configuration: %.200v", im.pull.Ref, err)}
	}
	if file.OS != "linux" && file.OS != "" { // Docker accepts an image that names no operating system
		return none, ContentError{gang.RefuseField("image", "%s is not a Linux image", im.pull.Ref)}
	}
	config := file.Config
	return catalog.ImageConfig{
		Tenant: im.pull.Tenant, Source: im.pull.Ref.Repository() + "@" + im.Digest, Layers: im.layerPaths,
		Entrypoint: config.Entrypoint, Cmd: config.Cmd, Env: config.Env, WorkDir: config.WorkingDir, User: config.User,
	}, nil
}

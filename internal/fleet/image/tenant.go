package image

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

const (
	// tenantResolveTimeout is below the API's timeout, because a request waits for it.
	tenantResolveTimeout = 15 * time.Second
	maxLayers            = 256
	maxConfigBytes       = 1 << 20
)

// ResolveFor returns the digest of a tenant's image for this machine's architecture. It refuses
// an image whose manifest breaks a limit. It never uses the agent's Docker credentials.
func (Converter) ResolveFor(ctx context.Context, pull catalog.Pull) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, tenantResolveTimeout)
	defer cancel()
	img, _, err := openFor(ctx, pull)
	if err != nil {
		return "", err
	}
	digest, err := img.Digest()
	return digest.String(), err
}

// ConvertFor builds catalog.ImageFile and catalog.ImageConfigFile in a directory that exists until use returns.
func (c Converter) ConvertFor(ctx context.Context, pull catalog.Pull, use func(dir string) error) error {
	apptainer, err := exec.LookPath("apptainer")
	if err != nil {
		return gang.RefuseField("image", "an operator must install Apptainer on the gangd agents to convert %s", pull.Ref)
	}
	img, layerBytes, err := openFor(ctx, pull)
	if err != nil {
		return err
	}
	dir, err := c.startConversion(pull.Ref.String(), layerBytes)
	if err != nil {
		return err
	}
	defer dir.remove()
	source := filepath.Join(dir.path(), "oci")
	config, unpacked, err := download(ctx, pull, img, source)
	if err != nil {
		return err
	}
	// The layers are copied once more, and the unpacked files become a squashfs and a SIF file.
	if err := checkSpace(dir.path(), float64(3*layerBytes+unpacked)); err != nil {
		return spaceError(pull.Ref.String(), err)
	}
	if err := runBuild(ctx, apptainer, pull.Ref.String(), source, filepath.Join(dir.path(), catalog.ImageFile)); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir.path(), catalog.ImageConfigFile), gang.Encode(config), 0o600); err != nil {
		return err
	}
	return use(dir.path())
}

// openFor reads and checks the manifest, and returns the size of the compressed layers.
func openFor(ctx context.Context, pull catalog.Pull) (_ v1.Image, layerBytes int64, _ error) {
	ref, err := name.ParseReference(pull.Ref.String())
	host := pull.Ref.Registry
	if host == gang.DockerHub {
		host = name.DefaultRegistry
	}
	if err != nil || ref.Context().RegistryStr() != host {
		return nil, 0, gang.RefuseField("image", "%s is not a valid reference", pull.Ref)
	}
	auth := authn.Anonymous
	if pull.Auth != nil {
		auth = &authn.Basic{Username: pull.Auth.Username, Password: pull.Auth.Password}
	}
	img, err := remote.Image(ref, remote.WithContext(ctx), remote.WithAuth(auth), remote.WithTransport(guard{host, pull.Policy}),
		remote.WithPlatform(v1.Platform{OS: "linux", Architecture: runtime.GOARCH}))
	if err != nil {
		return nil, 0, pullError(pull, err)
	}
	manifest, err := img.Manifest()
	if err != nil {
		return nil, 0, pullError(pull, err)
	}
	layerBytes, err = checkManifest(pull, manifest)
	return img, layerBytes, err
}

func checkManifest(pull catalog.Pull, m *v1.Manifest) (layerBytes int64, _ error) {
	switch {
	case !m.Config.MediaType.IsConfig():
		return 0, gang.RefuseField("image", "%s is not a container image", pull.Ref)
	case len(m.Layers) > maxLayers || m.Config.Size <= 0 || m.Config.Size > maxConfigBytes:
		return 0, gang.RefuseField("image", "%s has more than %d layers, or more than %d bytes of configuration", pull.Ref, maxLayers, maxConfigBytes)
	}
	for _, blob := range append([]v1.Descriptor{m.Config}, m.Layers...) {
		switch {
		case len(blob.URLs) > 0:
			return 0, gang.RefuseField("image", "%s has foreign layers, which are stored outside its registry; push all layers to the registry", pull.Ref)
		case blob.Size < 0 || blob.Size > pull.Policy.Bytes()-layerBytes: // a size of -1 would disable the library's limit
			return 0, tooLarge(pull, "compressed")
		}
		layerBytes += blob.Size
	}
	return layerBytes, nil
}

func tooLarge(pull catalog.Pull, form string) error {
	return policy.OverLimit.Refuse("image", "the %s layers of %s exceed the limit of %d MiB; %s",
		form, pull.Ref, pull.Policy.Bytes()>>20, policy.Remedy("max_image_size", "tenant", pull.Tenant))
}

// pullError tells a refusal from a failure that may pass. It drops response bodies, which may
// repeat credentials or come from a server that is not a registry.
func pullError(pull catalog.Pull, err error) error {
	if refused, ok := errors.AsType[*gang.RefusedError](err); ok {
		return refused
	}
	if e, ok := errors.AsType[*transport.Error](err); ok {
		switch status := e.StatusCode; {
		case status == http.StatusNotFound:
			return gang.RefuseField("image", "%s was not found in its registry", pull.Ref)
		case (status == http.StatusUnauthorized || status == http.StatusForbidden) && pull.Auth == nil:
			return gang.RefuseField("image", "access to %s was denied: check the name, or set image_auth", pull.Ref)
		case status == http.StatusUnauthorized || status == http.StatusForbidden:
			return gang.RefuseField("image", "access to %s was denied: check the name, and the credentials in image_auth", pull.Ref)
		case status == http.StatusTooManyRequests || status == http.StatusRequestTimeout || status >= http.StatusInternalServerError:
			return fmt.Errorf("the registry answered with status %d", status)
		default:
			return gang.RefuseField("image", "the registry of %s answered with status %d", pull.Ref, status)
		}
	}
	if cause := transientCause(err); cause != nil {
		return cause
	}
	if message := err.Error(); echoesResponse.MatchString(message) {
		return gang.RefuseField("image", "the registry of %s did not issue a token", pull.Ref)
	}
	return gang.RefuseField("image", "cannot read %s: %.300v", pull.Ref, err)
}

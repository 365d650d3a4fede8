package registry

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"
	oci "github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

// origin is a fixture with an OCI registry on loopback. Requests are matched as "METHOD PATH".
type origin struct {
	*fixture
	server *httptest.Server
	host   string
	policy policy.Images

	requests []string
	match    string
	status   func(*http.Request) int
}

func newOrigin(f *fixture) *origin {
	f.t.Setenv("HOME", f.t.TempDir())
	f.t.Setenv("DOCKER_CONFIG", f.t.TempDir())
	o := &origin{fixture: f}
	images := oci.New(oci.Logger(log.New(io.Discard, "", 0)))
	o.server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		line := r.Method + " " + r.URL.Path
		status := func(*http.Request) int { return 0 }
		f.withLock(func() {
			o.requests = append(o.requests, line)
			if o.status != nil && strings.Contains(line, o.match) {
				status = o.status
			}
		})
		if code := status(r); code != 0 {
			w.WriteHeader(code)
			_, _ = w.Write(make([]byte, 4096)) // with status 200, a corrupt blob
		} else {
			images.ServeHTTP(w, r)
		}
	}))
	f.t.Cleanup(o.server.Close)
	o.host = o.server.Listener.Addr().String()
	return o
}

// respondWith makes matching requests fail with a status, or succeed if it is 0.
func (o *origin) respondWith(match string, status int) {
	o.withLock(func() {
		o.match = match
		o.status = func(*http.Request) int { return status }
	})
}

// block delays matching requests until the channel is closed.
func (o *origin) block(match string) chan struct{} {
	resume := make(chan struct{})
	o.withLock(func() {
		o.match = match
		o.status = func(r *http.Request) int {
			select {
			case <-resume:
			case <-r.Context().Done():
			}
			return 0
		}
	})
	return resume
}

func (o *origin) countRequests(method, path string) (n int) {
	o.withLock(func() {
		for _, line := range o.requests {
			if strings.HasPrefix(line, method) && strings.Contains(line, path) {
				n++
			}
		}
	})
	return n
}

// layerOf returns an uncompressed layer with one file.
func layerOf(name string, size int) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	_ = w.WriteHeader(&tar.Header{Name: name, Size: int64(size)})
	_, _ = w.Write(bytes.Repeat([]byte(name), size/len(name)+1)[:size])
	w.Close()
	return b.Bytes()
}

// pushImage pushes an index with one image, and returns the digests of the index and of the image.
func (o *origin) pushImage(reference string, layers ...[]byte) (index, platform string) {
	img, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Config: v1.Config{User: "app"}})
	o.must(err)
	for _, layer := range layers {
		img, err = mutate.AppendLayers(img, static.NewLayer(layer, types.OCIUncompressedLayer))
		o.must(err)
	}
	list := mutate.AppendManifests(empty.Index, mutate.IndexAddendum{Add: img, Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: "linux", Architecture: runtime.GOARCH}}})
	ref, err := name.ParseReference(o.host + "/" + reference)
	o.must(err)
	o.must(remote.WriteIndex(ref, list))
	outer, _ := list.Digest()
	inner, _ := img.Digest()
	return outer.String(), inner.String()
}

func (o *origin) pinOnce(tenant, reference string) (gang.Spec, error) {
	specs := []gang.Spec{{Tenant: tenant, Overrides: &gang.Overrides{Image: o.host + "/" + reference}}}
	release, err := o.registry.PinImages(o.t.Context(), specs, policy.Rules{Tenants: map[string]policy.Tenant{tenant: {Images: o.policy}}})
	if err == nil {
		release()
	}
	return specs[0], err
}

// submit waits for the outcome of an import. An empty tenant pulls as the operator.
func (o *origin) submit(tenant, reference string) (spec gang.Spec, err error) {
	o.eventually("the import ends", func() bool {
		if tenant == "" {
			err = o.registry.Pull(o.t.Context(), o.host+"/"+reference)
		} else {
			spec, err = o.pinOnce(tenant, reference)
		}
		return !errors.Is(err, catalog.ErrConverting)
	})
	return spec, err
}

func (o *origin) mustAccept(tenant, reference string) gang.Spec {
	o.t.Helper()
	spec, err := o.submit(tenant, reference)
	o.must(err)
	return spec
}

func (o *origin) mustRefuse(tenant, reference, text string) {
	o.t.Helper()
	if _, err := o.submit(tenant, reference); !errors.As(err, new(*gang.RefusedError)) || !strings.Contains(err.Error(), text) {
		o.t.Fatalf("%s: got %v, want a refusal with %q", reference, err, text)
	}
}

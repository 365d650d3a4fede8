package image

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

func pullFrom(origin *httptest.Server) catalog.Pull {
	host := origin.Listener.Addr().String()
	return catalog.Pull{Tenant: "acme", Ref: gang.ImageRef{Registry: host, Path: "app", Tag: "1"}, Policy: policy.Images{Registries: []string{host}, MaxMiB: 1}}
}

func wantRefusal(t *testing.T, err error, text string) {
	t.Helper()
	if !errors.As(err, new(*gang.RefusedError)) || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want a refusal with %q", err, text)
	}
}

func TestDownload_LimitsUnpackedSize(t *testing.T) {
	origin := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	defer origin.Close()
	pull := pullFrom(origin)
	var content bytes.Buffer
	w := tar.NewWriter(&content)
	headerErr := w.WriteHeader(&tar.Header{Name: "zeros", Size: 2 << 20})
	_, writeErr := w.Write(make([]byte, 2<<20))
	layer, layerErr := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content.Bytes())), nil })
	img, configErr := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux"})
	img, appendErr := mutate.AppendLayers(img, layer)
	ref, refErr := name.ParseReference(pull.Ref.String())
	if err := errors.Join(headerErr, writeErr, layerErr, configErr, appendErr, refErr, remote.Write(ref, img)); err != nil {
		t.Fatal(err)
	}
	img, _, err := openFor(t.Context(), pull)
	if err != nil {
		t.Fatal(err)
	}
	_, _, err = download(t.Context(), pull, img, t.TempDir())
	wantRefusal(t, err, "max_image_size")
}

func TestCheckManifest_Refusals(t *testing.T) {
	config := v1.Descriptor{MediaType: "application/vnd.oci.image.config.v1+json", Size: 2}
	for text, layer := range map[string]v1.Descriptor{"max_image_size": {Size: 2 << 20}, "compressed": {Size: -1}, "foreign": {URLs: []string{"elsewhere"}}} {
		_, err := checkManifest(catalog.Pull{Policy: policy.Images{MaxMiB: 1}}, &v1.Manifest{Config: config, Layers: []v1.Descriptor{layer}})
		wantRefusal(t, err, text)
	}
}

func TestResolveFor_RedirectToUnlistedHost(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the unlisted host was contacted") }))
	defer other.Close()
	for _, scheme := range []string{"http", "https"} {
		origin := httptest.NewServer(http.RedirectHandler(scheme+"://"+other.Listener.Addr().String(), http.StatusFound))
		_, err := Converter{}.ResolveFor(t.Context(), pullFrom(origin))
		origin.Close()
		wantRefusal(t, err, "image_registries")
	}
}

func TestScan_ChargesImplicitDirectories(t *testing.T) {
	var c contents
	for _, entry := range []struct {
		name string
		kind byte
		want int64
	}{
		{"./", tar.TypeDir, 0},
		{"usr/", tar.TypeDir, 0},
		{"usr/a", tar.TypeReg, 0},
		{"usr/b/c/d", tar.TypeReg, 2},
		{"usr/b/c/e", tar.TypeSymlink, 0},
		{"usr/b/c/f", tar.TypeReg, 3},
		{strings.Repeat("d/", 1000) + "f", tar.TypeReg, 1000},
	} {
		if got := c.newParents(&tar.Header{Name: entry.name, Typeflag: entry.kind}); got != entry.want {
			t.Errorf("%.20s: charged for %d directories, want %d", entry.name, got, entry.want)
		}
	}
}

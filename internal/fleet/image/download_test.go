package image

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

func pullFrom(origin *httptest.Server) catalog.Pull {
	host := origin.Listener.Addr().String()
	return catalog.Pull{Tenant: "acme", Ref: gang.ImageRef{Registry: host, Path: "app", Tag: "1"}, Policy: policy.Images{Registries: []string{host}}}
}

func checkRefusal(t *testing.T, err error, text string) {
	t.Helper()
	if !errors.As(err, new(*gang.RefusedError)) || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want a refusal with %q", err, text)
	}
}

func setForTest[T any](t *testing.T, variable *T, value T) {
	old := *variable
	*variable = value
	t.Cleanup(func() { *variable = old })
}

// serveImage returns an image in an HTTP/2 registry, whose tokens expire after one request for a blob.
func serveImage(t *testing.T, blobs http.HandlerFunc) *Image {
	var token atomic.Int64
	origin := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.ProtoMajor != 2:
			t.Errorf("the request uses %s, want HTTP/2", r.Proto)
		case r.URL.Path == "/token":
			fmt.Fprintf(w, `{"token": "%d"}`, token.Load())
		case r.Header.Get("Authorization") != fmt.Sprint("Bearer ", token.Load()):
			w.Header().Set("WWW-Authenticate", `Bearer realm="https://`+r.Host+`/token"`)
			w.WriteHeader(http.StatusUnauthorized)
		default:
			token.Add(1)
			blobs(w, r)
		}
	}))
	origin.EnableHTTP2 = true
	origin.StartTLS()
	t.Cleanup(origin.Close)
	setForTest(t, &allowedHostTransport, origin.Client().Transport.(*http.Transport))
	setForTest(t, &firstBackoff, time.Microsecond)
	repo, err := name.NewRepository(pullFrom(origin).Ref.Repository())
	if err != nil {
		t.Fatal(err)
	}
	return &Image{pull: pullFrom(origin), repo: repo}
}

func blobOf(content []byte) Blob { return Blob{weights.Sum(content), int64(len(content))} }

func TestDownload_Resumes(t *testing.T) {
	content := make([]byte, 3*chunkBytes/2)
	rand.Read(content)
	for fault, status := range map[string]int{"reset": 0, "stall": 0, "no Range": 0, "rate limit": 429, "outage": 502, "expired URL": 403} {
		t.Run(fault, func(t *testing.T) {
			if fault == "stall" {
				setForTest(t, &stallTimeout, time.Second)
			}
			var requests, ranges atomic.Int64
			im := serveImage(t, func(w http.ResponseWriter, r *http.Request) {
				if r.Header.Get("Range") != "" {
					ranges.Add(1)
				}
				switch n := requests.Add(1); {
				case n == 1:
					w.Write(content[:chunkBytes+999])
					w.(http.Flusher).Flush()
					if fault == "stall" {
						<-r.Context().Done()
					}
					panic(http.ErrAbortHandler) // sends RST_STREAM
				case n == 2 && status != 0:
					w.WriteHeader(status)
				case fault == "no Range":
					w.Write(content)
				default:
					http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content))
				}
			})
			var got bytes.Buffer
			if err := im.download(t.Context(), blobOf(content), &got); err != nil || !bytes.Equal(got.Bytes(), content) || ranges.Load() == 0 {
				t.Errorf("download wrote %d bytes with %d range requests and returned %v, want the whole blob, resumed with Range", got.Len(), ranges.Load(), err)
			}
		})
	}
}

func TestCopyLayer_BrokenDownloadIsNotARefusal(t *testing.T) {
	for text, handler := range map[string]http.HandlerFunc{
		"INTERNAL_ERROR": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"does not match": func(w http.ResponseWriter, _ *http.Request) { w.Write(bytes.Repeat([]byte("x"), chunkBytes)) },
	} {
		_, err := serveImage(t, handler).CopyLayer(t.Context(), blobOf(make([]byte, chunkBytes)), 1<<30, new(bytes.Buffer))
		if err == nil || errors.As(err, new(*gang.RefusedError)) || !strings.Contains(err.Error(), text) {
			t.Errorf("got %T: %[1]v, want %q", err, text)
		}
	}
}

func TestResolve_ResetIsAnOutage(t *testing.T) {
	im := serveImage(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	if _, err := Resolve(t.Context(), im.pull, nil); !errors.Is(err, ErrUnavailable) {
		t.Errorf("Resolve returned %v, want ErrUnavailable", err)
	}
}

func TestSetManifest_RefusesInvalidLayers(t *testing.T) {
	config := v1.Descriptor{MediaType: "application/vnd.oci.image.config.v1+json", Size: 2, Digest: v1.Hash{Algorithm: "sha256"}}
	for text, layer := range map[string]v1.Descriptor{"max_image_size": {Size: 2 << 20}, "compressed": {Size: -1}, "foreign": {URLs: []string{"elsewhere"}}, "SHA-256": {}} {
		im := Image{pull: catalog.Pull{Tenant: "acme", Policy: policy.Images{MaxMiB: 1}}}
		checkRefusal(t, im.setManifest(&v1.Manifest{Config: config, Layers: []v1.Descriptor{layer}}), text)
	}
}

func TestGuard_RefusesRedirectToUnlistedHost(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the unlisted host was contacted") }))
	defer other.Close()
	_, port, _ := strings.Cut(other.Listener.Addr().String(), ":")
	for _, target := range []string{"http://127.0.0.1:", "https://127.0.0.1:", "https://localhost:"} {
		im := serveImage(t, http.RedirectHandler(target+port, http.StatusFound).ServeHTTP)
		checkRefusal(t, im.download(t.Context(), blobOf([]byte("x")), new(bytes.Buffer)), "image_registries")
		_, err := Resolve(t.Context(), im.pull, nil)
		checkRefusal(t, err, "")
	}
}

func TestResolve_OtherPlatformIsRefusedForTheOperator(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	t.Setenv("DOCKER_CONFIG", t.TempDir())
	im := serveImage(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/vnd.oci.image.index.v1+json")
		fmt.Fprintf(w, `{"manifests": [{"digest": "sha256:%s", "platform": {"os": "unknown", "architecture": "unknown"}}]}`, weights.Sum(nil))
	})
	im.pull.Tenant = ""
	_, err := Resolve(t.Context(), im.pull, nil)
	checkRefusal(t, err, "platform")
}

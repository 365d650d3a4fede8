package registry

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/image"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

var base, monday, tuesday = layerOf("base", 1000), layerOf("monday", 10), layerOf("tuesday", 10)

// wantLayers reads a version back from the blob store.
func (o *origin) wantLayers(spec gang.Spec, want ...[]byte) {
	o.t.Helper()
	read := func(key string) []byte {
		data, err := os.ReadFile(filepath.Join(o.dir, key))
		o.must(err)
		return data
	}
	m, err := weights.Decode(read(weights.ManifestKey(spec.Pins[0].Digest)))
	o.must(err)
	files := map[string][]byte{}
	for _, f := range m.Files {
		for _, sum := range f.Pieces {
			files[f.Path] = append(files[f.Path], read(weights.PieceKey(sum))...)
		}
		if strings.Contains(f.Path, "/layers/") != (f.Unpacked >= f.Bytes) {
			o.t.Errorf("%s unpacks to %d bytes", f.Path, f.Unpacked)
		}
	}
	var config catalog.ImageConfig
	o.must(json.Unmarshal(files[".gangd-private/image/config.json"], &config))
	if !spec.Pins[0].Layered || spec.Pins[0].Unpacked == 0 || config.User != "app" || config.Tenant != spec.Tenant ||
		!slices.EqualFunc(config.Layers, want, func(path string, layer []byte) bool { return bytes.Equal(files[path], layer) }) {
		o.t.Errorf("wrong content in %+v: %+v", spec.Pins[0], config)
	}
}

func (o *origin) wantDownloads(layer []byte, want int) {
	o.t.Helper()
	if got := o.count("GET", weights.Sum(layer)); got != want {
		o.t.Errorf("the layer was requested %d times, want %d", got, want)
	}
}

func (o *origin) awaitStoredAtMost(limit int64) {
	o.t.Helper()
	o.eventually("garbage is collected", func() bool {
		var total int64
		err := o.r.blobs.Walk(o.t.Context(), "weights/", func(object blob.Object) error { total += object.Bytes; return nil })
		return err == nil && total <= limit
	})
}

// startBlocked returns once an import waits for a layer.
func (o *origin) startBlocked(reference string, layer []byte) (resume func()) {
	blocked := o.block(weights.Sum(layer))
	var request sync.WaitGroup
	o.t.Cleanup(request.Wait)
	request.Go(func() { _, _ = o.try("acme", reference) })
	o.eventually("the layer is requested", func() bool { return o.count("GET", weights.Sum(layer)) > 0 })
	return func() {
		close(blocked)
		request.Wait() // the request may hold the image until it returns
	}
}

func TestImport_DownloadsOnlyNewLayers(t *testing.T) {
	o := newOrigin(newFixture(t))
	large := layerOf("large", 2*weights.PieceBytes)
	o.policy.MaxCount = 1
	o.tag("app:1", large, monday)
	o.tag("other:2", tuesday, large, tuesday)
	o.wantLayers(o.accepted("acme", "app:1"), large, monday)
	second := o.accepted("acme", "other:2")
	o.eventually("the evicted layer is deleted", func() bool { _, err := o.r.PieceSize(t.Context(), weights.Sum(monday)); return err != nil })
	o.wantLayers(second, tuesday, large, tuesday)
	o.wantDownloads(large, 1)
	o.wantDownloads(tuesday, 1)
	o.must(o.r.Remove(t.Context(), second.Pins[0].Name, ""))
	o.awaitStoredAtMost(0)
}

func TestImport_NamingALayerGivesNoAccess(t *testing.T) {
	o := newOrigin(newFixture(t))
	o.tag("app:1", base)
	o.tag("broken:1", base, layerOf("../x", 1))
	o.accepted("", "app:1")
	o.accepted("acme", "app:1")
	o.refused("unpublished", "broken:1", "invalid layer")
	o.respondWith(weights.Sum(base), http.StatusNotFound)
	o.refused("other", "app:1", "not found")
	o.respondWith("", 0)
	o.tag("app:same", base)
	o.wantLayers(o.accepted("other", "app:same"), base) // the failed download is not cached
}

func TestImport_FailoverKeepsFinishedLayers(t *testing.T) {
	o := newOrigin(newFixture(t))
	o.tag("app:1", base, monday)
	resume := o.startBlocked("app:1", monday)
	if got := o.r.Imports(); len(got) != 1 || got[0].Bytes != int64(len(base)) || got[0].TotalBytes != int64(len(base)+len(monday)) {
		t.Errorf("progress: %#v", got)
	}
	o.failOver()
	resume()
	o.wantLayers(o.accepted("acme", "app:1"), base, monday)
	o.wantDownloads(base, 1)
}

func TestImport_HoldsTheLayersOfARemovedImage(t *testing.T) {
	o := newOrigin(newFixture(t))
	o.tag("app:1", base, monday)
	o.tag("app:2", base, tuesday)
	first := o.accepted("acme", "app:1")
	resume := o.startBlocked("app:2", tuesday)
	o.must(o.r.Remove(t.Context(), first.Pins[0].Name, ""))
	o.eventually("the unused layer is deleted", func() bool { _, err := o.r.PieceSize(t.Context(), weights.Sum(monday)); return err != nil })
	resume()
	o.wantLayers(o.accepted("acme", "app:2"), base, tuesday)
	o.wantDownloads(base, 1)
	o.must(o.r.Remove(t.Context(), first.Pins[0].Name, ""))
	o.awaitStoredAtMost(0)
}

func TestImport_ReplacesALostPiece(t *testing.T) {
	o := newOrigin(newFixture(t))
	o.tag("app:1", base)
	o.tag("app:2", base, monday)
	o.accepted("acme", "app:1")
	o.must(o.r.blobs.Remove(t.Context(), weights.PieceKey(weights.Sum(base))))
	o.wantLayers(o.accepted("acme", "app:2"), base, monday)
}

func TestImport_FailuresKeepAtMostOneImageSize(t *testing.T) {
	o := newOrigin(newFixture(t))
	o.policy.MaxMiB = 1
	var valid []byte
	for i := range 3 {
		valid = layerOf(fmt.Sprint("valid", i), 600<<10)
		o.tag(fmt.Sprint("app:", i), valid, layerOf(fmt.Sprint("../", i), 300<<10))
		o.refused("acme", fmt.Sprint("app:", i), "invalid layer")
	}
	o.awaitStoredAtMost(700 << 10)
	o.tag("app:fixed", valid)
	o.wantLayers(o.accepted("acme", "app:fixed"), valid)
	o.wantDownloads(valid, 1)
}

func TestImport_SizeLimitCountsReusedLayers(t *testing.T) {
	o := newOrigin(newFixture(t))
	o.policy.MaxMiB = 1
	first := layerOf(strings.Repeat("a/", 150)+"f", 1)
	second := layerOf(strings.Repeat("b/", 150)+"f", 1)
	o.tag("app:1", first)
	o.tag("app:2", first, second)
	o.tag("app:same", first, second)
	o.accepted("acme", "app:1")
	o.refused("acme", "app:2", "max_image_size")
	o.refused("acme", "app:same", "max_image_size")
	o.wantDownloads(second, 1)
}

func TestPinImages_StoredImageCostsNoPull(t *testing.T) {
	o := newOrigin(newFixture(t))
	index, platform := o.tag("app:1", base)
	want := o.accepted("acme", "app:1").Pins[0]
	o.failOver()
	o.locked(func() { o.requests = nil })
	for _, digest := range []string{index, platform} {
		if got := o.accepted("acme", "app@"+digest); got.Pins[0] != want || o.count("", "") > 0 {
			t.Errorf("%s: got %v after %d requests", digest, got.Pins, o.count("", ""))
		}
	}
	if got := o.accepted("acme", "app:1"); got.Pins[0] != want || o.count("GET", "/manifests/") > 0 || !strings.HasSuffix(got.Overrides.Image, platform) {
		t.Errorf("got %s after %d pulls", got.Overrides.Image, o.count("GET", "/manifests/"))
	}
	o.tag("app:1", monday)
	o.respondWith("HEAD", http.StatusMethodNotAllowed)
	o.wantLayers(o.accepted("acme", "app:1"), monday)
}

func TestPinImages_FallsBackOnlyDuringAnOutage(t *testing.T) {
	o := newOrigin(newFixture(t))
	o.tag("app:1", base)
	want := o.accepted("acme", "app:1").Pins[0]
	o.failOver()
	fallsBack := func(cause string) {
		t.Helper()
		if got := o.accepted("acme", "app:1"); got.Pins[0] != want || !strings.Contains(got.ImageWarning, cause) {
			t.Errorf("%s: got %v with warning %q", cause, got.Pins, got.ImageWarning)
		}
		if _, err := o.submit("other", "app:1"); !errors.Is(err, gang.ErrNotNow) {
			t.Errorf("%s: another tenant got %v", cause, err)
		}
	}
	for _, status := range []int{429, 500, 503} {
		o.respondWith("/manifests/", status)
		fallsBack(fmt.Sprint("status ", status))
	}
	for status, text := range map[int]string{401: "denied", 403: "denied", 404: "not found"} {
		o.respondWith("/manifests/", status)
		o.refused("acme", "app:1", text)
		o.respondWith("", 503)
		if _, err := o.submit("acme", "app:1"); !errors.Is(err, gang.ErrNotNow) {
			t.Errorf("an outage after status %d: %v", status, err)
		}
		o.respondWith("", 0)
		if got := o.accepted("acme", "app:1"); got.ImageWarning != "" {
			t.Errorf("needless warning %q", got.ImageWarning)
		}
	}
	o.server.Close()
	fallsBack("unavailable")
}

func TestPinImages_KeepsAnImageFromAnEarlierRelease(t *testing.T) {
	o := newOrigin(newFixture(t))
	_, platform := o.tag("app:1", base)
	name := "tenant-image:acme:" + o.host + "/app"
	digest := weights.Sum(nil)
	o.locked(func() {
		o.records[catalog.Key(name)] = fmt.Appendf(nil, `{"v":1,"name":%q,"current":%q,"versions":[{"digest":%[2]q,"bytes":9,"files":2,"source":%q}]}`, name, digest, o.host+"/app@"+platform)
	})
	o.failOver()
	if got := o.accepted("acme", "app:1").Pins[0]; got.Digest != digest || got.Layered {
		t.Errorf("got %#v", got)
	}
	o.wantDownloads(base, 0)
}

func TestPin_TemplateImageChangesOnlyWithPull(t *testing.T) {
	o := newOrigin(newFixture(t))
	o.respondWith("/down/", http.StatusServiceUnavailable)
	if _, err := o.r.Pin(t.Context(), new(gang.Spec), o.host+"/down:1"); !errors.Is(err, gang.ErrNotNow) {
		t.Errorf("with the OCI registry down: %v", err)
	}
	pinned := func(tag int) (spec gang.Spec) {
		for err := catalog.ErrConverting; errors.Is(err, catalog.ErrConverting); time.Sleep(5 * time.Millisecond) {
			_, err = o.r.Pin(t.Context(), &spec, fmt.Sprint(o.host, "/wan:", tag))
		}
		return spec
	}
	o.tag("wan:0", base)
	o.tag("wan:1", base)
	var gangs sync.WaitGroup
	for i := range 8 {
		gangs.Go(func() { pinned(i % 2) })
	}
	gangs.Wait()
	o.failOver()
	o.tag("wan:1", base, monday)
	o.wantLayers(pinned(1), base)
	o.accepted("", "wan:1")
	o.wantLayers(pinned(1), base, monday)
	o.wantLayers(pinned(0), base)
	o.wantDownloads(base, 1)
}

func TestPinImages_MovedTagWithFailingRegistry(t *testing.T) {
	o := newOrigin(newFixture(t))
	o.tag("app:1", base)
	o.accepted("acme", "app:1")
	moved, _ := o.tag("app:1", monday)
	o.respondWith("GET /v2/app/manifests/", http.StatusTooManyRequests)
	if got := o.accepted("acme", "app:1").ImageWarning; !strings.Contains(got, "now points to "+moved[:19]) {
		t.Errorf("got warning %q", got)
	}
	var once atomic.Int64
	once.Store(http.StatusBadGateway)
	o.locked(func() {
		o.match = "HEAD"
		o.status = func(*http.Request) int { return int(once.Swap(0)) }
	})
	o.wantLayers(o.accepted("acme", "app:1"), monday)
}

func TestImport_SmallLayerOvertakesLargeOnes(t *testing.T) {
	o := newOrigin(newFixture(t))
	term, err := o.r.leading(t.Context())
	o.must(err)
	o.must(term.images.imports.large.Acquire(t.Context(), parallelLayers))
	o.tag("app:1", monday)
	o.wantLayers(o.accepted("acme", "app:1"), monday)
}

func TestImport_StalledRegistryLosesItsSlot(t *testing.T) {
	o := newOrigin(newFixture(t))
	layer := layerOf("stalled", 100)
	o.tag("app:1", layer)
	term, err := o.r.leading(t.Context())
	o.must(err)
	term.images.imports.slotTimeout = 50 * time.Millisecond
	defer close(o.block(weights.Sum(layer)))
	if _, err := o.submit("acme", "app:1"); !errors.Is(err, gang.ErrNotNow) || !strings.Contains(err.Error(), "took more than") {
		t.Errorf("got %v, want a timeout that may be retried", err)
	}
	if !term.images.imports.small.TryAcquire(parallelLayers) {
		t.Error("the slot is still taken")
	}
}

func TestImport_RepeatedCorruptionIsRefused(t *testing.T) {
	o := newOrigin(newFixture(t))
	layer := layerOf("file", 10)
	for i := range maxUnverified { // each tag has its own failureTTL
		o.tag(fmt.Sprint("app:", i), layer)
	}
	o.respondWith(weights.Sum(layer), http.StatusOK)
	for i := 1; i < maxUnverified; i++ {
		if _, err := o.submit("acme", fmt.Sprint("app:", i)); !errors.Is(err, gang.ErrNotNow) {
			t.Fatalf("attempt %d: %v", i, err)
		}
	}
	o.refused("acme", "app:0", "does not match")
}

func TestPin_DoesNotWaitForALongImport(t *testing.T) {
	o := newOrigin(newFixture(t))
	term, err := o.r.leading(t.Context())
	o.must(err)
	pull, err := catalog.OperatorPull(o.host + "/wan:1")
	o.must(err)
	term.images.imports.jobs[keyOf(pull)] = &importJob{pull: pull, image: new(image.Image), started: time.Now().Add(-time.Minute)}
	ended, cancel := context.WithCancel(t.Context())
	cancel() // any wait would return its error
	if _, err := o.r.Pin(ended, new(gang.Spec), o.host+"/wan:1"); !errors.Is(err, catalog.ErrConverting) {
		t.Errorf("got %v", err)
	}
}

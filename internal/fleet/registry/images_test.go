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

var baseLayer, mondayLayer, tuesdayLayer = layerOf("base", 1000), layerOf("monday", 10), layerOf("tuesday", 10)

// checkLayers reads a gang's image back from the blob store, and checks its layers and configuration.
func (o *origin) checkLayers(spec gang.Spec, want ...[]byte) {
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
			o.t.Errorf("%s has an unpacked size of %d bytes, want at least the file's size for a layer, and less for other files", f.Path, f.Unpacked)
		}
	}
	var config catalog.ImageConfig
	o.must(json.Unmarshal(files[".gangd-private/image/config.json"], &config))
	if !spec.Pins[0].Layered || spec.Pins[0].Unpacked == 0 || config.User != "app" || config.Tenant != spec.Tenant ||
		!slices.EqualFunc(config.Layers, want, func(path string, layer []byte) bool { return bytes.Equal(files[path], layer) }) {
		o.t.Errorf("wrong content in %+v: %+v", spec.Pins[0], config)
	}
}

func (o *origin) checkDownloads(layer []byte, want int) {
	o.t.Helper()
	if got := o.countRequests("GET", weights.Sum(layer)); got != want {
		o.t.Errorf("the layer was requested %d times, want %d", got, want)
	}
}

func (o *origin) awaitStoredAtMost(limit int64) {
	o.t.Helper()
	o.eventually("garbage is collected", func() bool {
		var total int64
		err := o.registry.blobs.Walk(o.t.Context(), "weights/", func(object blob.Object) error { total += object.Bytes; return nil })
		return err == nil && total <= limit
	})
}

// startBlocked starts an import, and returns once it is blocked on the download of layer.
func (o *origin) startBlocked(reference string, layer []byte) (resume func()) {
	blocked := o.block(weights.Sum(layer))
	var request sync.WaitGroup
	o.t.Cleanup(request.Wait)
	request.Go(func() { _, _ = o.pinOnce("acme", reference) })
	o.eventually("the layer is requested", func() bool { return o.countRequests("GET", weights.Sum(layer)) > 0 })
	return func() {
		close(blocked)
		request.Wait() // the request may hold the image until it returns
	}
}

func TestImport_DownloadsOnlyNewLayers(t *testing.T) {
	o := newOrigin(newFixture(t))
	large := layerOf("large", 2*weights.PieceBytes)
	o.policy.MaxCount = 1
	o.pushImage("app:1", large, mondayLayer)
	o.pushImage("other:2", tuesdayLayer, large, tuesdayLayer)
	o.checkLayers(o.mustAccept("acme", "app:1"), large, mondayLayer)
	second := o.mustAccept("acme", "other:2")
	o.eventually("the evicted layer is deleted", func() bool { _, err := o.registry.PieceSize(t.Context(), weights.Sum(mondayLayer)); return err != nil })
	o.checkLayers(second, tuesdayLayer, large, tuesdayLayer)
	o.checkDownloads(large, 1)
	o.checkDownloads(tuesdayLayer, 1)
	o.must(o.registry.Remove(t.Context(), second.Pins[0].Name, ""))
	o.awaitStoredAtMost(0)
}

func TestImport_NamingALayerGivesNoAccess(t *testing.T) {
	o := newOrigin(newFixture(t))
	o.pushImage("app:1", baseLayer)
	o.pushImage("broken:1", baseLayer, layerOf("../x", 1))
	o.mustAccept("", "app:1")
	o.mustAccept("acme", "app:1")
	o.mustRefuse("unpublished", "broken:1", "invalid layer")
	o.respondWith(weights.Sum(baseLayer), http.StatusNotFound)
	o.mustRefuse("other", "app:1", "not found")
	o.respondWith("", 0)
	o.pushImage("app:same", baseLayer)
	o.checkLayers(o.mustAccept("other", "app:same"), baseLayer) // the failed download is not cached
}

func TestImport_FailoverKeepsFinishedLayers(t *testing.T) {
	o := newOrigin(newFixture(t))
	o.pushImage("app:1", baseLayer, mondayLayer)
	resume := o.startBlocked("app:1", mondayLayer)
	if got := o.registry.Imports(); len(got) != 1 || got[0].Bytes != int64(len(baseLayer)) || got[0].TotalBytes != int64(len(baseLayer)+len(mondayLayer)) {
		t.Errorf("Imports() = %#v, want one import with the first of two layers stored", got)
	}
	o.failOver()
	resume()
	o.checkLayers(o.mustAccept("acme", "app:1"), baseLayer, mondayLayer)
	o.checkDownloads(baseLayer, 1)
}

func TestImport_HoldsTheLayersOfARemovedImage(t *testing.T) {
	o := newOrigin(newFixture(t))
	o.pushImage("app:1", baseLayer, mondayLayer)
	o.pushImage("app:2", baseLayer, tuesdayLayer)
	first := o.mustAccept("acme", "app:1")
	resume := o.startBlocked("app:2", tuesdayLayer)
	o.must(o.registry.Remove(t.Context(), first.Pins[0].Name, ""))
	o.eventually("the unused layer is deleted", func() bool { _, err := o.registry.PieceSize(t.Context(), weights.Sum(mondayLayer)); return err != nil })
	resume()
	o.checkLayers(o.mustAccept("acme", "app:2"), baseLayer, tuesdayLayer)
	o.checkDownloads(baseLayer, 1)
	o.must(o.registry.Remove(t.Context(), first.Pins[0].Name, ""))
	o.awaitStoredAtMost(0)
}

func TestImport_ReplacesALostPiece(t *testing.T) {
	o := newOrigin(newFixture(t))
	o.pushImage("app:1", baseLayer)
	o.pushImage("app:2", baseLayer, mondayLayer)
	o.mustAccept("acme", "app:1")
	o.must(o.registry.blobs.Remove(t.Context(), weights.PieceKey(weights.Sum(baseLayer))))
	o.checkLayers(o.mustAccept("acme", "app:2"), baseLayer, mondayLayer)
}

func TestImport_FailuresKeepAtMostOneImageSize(t *testing.T) {
	o := newOrigin(newFixture(t))
	o.policy.MaxMiB = 1
	var valid []byte
	for i := range 3 {
		valid = layerOf(fmt.Sprint("valid", i), 600<<10)
		o.pushImage(fmt.Sprint("app:", i), valid, layerOf(fmt.Sprint("../", i), 300<<10))
		o.mustRefuse("acme", fmt.Sprint("app:", i), "invalid layer")
	}
	o.awaitStoredAtMost(700 << 10)
	o.pushImage("app:fixed", valid)
	o.checkLayers(o.mustAccept("acme", "app:fixed"), valid)
	o.checkDownloads(valid, 1)
}

func TestImport_SizeLimitCountsReusedLayers(t *testing.T) {
	o := newOrigin(newFixture(t))
	o.policy.MaxMiB = 1
	first := layerOf(strings.Repeat("a/", 150)+"f", 1)
	second := layerOf(strings.Repeat("b/", 150)+"f", 1)
	o.pushImage("app:1", first)
	o.pushImage("app:2", first, second)
	o.pushImage("app:same", first, second)
	o.mustAccept("acme", "app:1")
	o.mustRefuse("acme", "app:2", "max_image_size")
	o.mustRefuse("acme", "app:same", "max_image_size")
	o.checkDownloads(second, 1)
}

func TestPinImages_StoredImageCostsNoPull(t *testing.T) {
	o := newOrigin(newFixture(t))
	index, platform := o.pushImage("app:1", baseLayer)
	want := o.mustAccept("acme", "app:1").Pins[0]
	o.failOver()
	o.withLock(func() { o.requests = nil })
	for _, digest := range []string{index, platform} {
		if got := o.mustAccept("acme", "app@"+digest); got.Pins[0] != want || o.countRequests("", "") > 0 {
			t.Errorf("%s: got %v after %d requests, want the stored image and no request", digest, got.Pins, o.countRequests("", ""))
		}
	}
	if got := o.mustAccept("acme", "app:1"); got.Pins[0] != want || o.countRequests("GET", "/manifests/") > 0 || !strings.HasSuffix(got.Overrides.Image, platform) {
		t.Errorf("got %s after %d pulls, want the stored image and no pull", got.Overrides.Image, o.countRequests("GET", "/manifests/"))
	}
	o.pushImage("app:1", mondayLayer)
	o.respondWith("HEAD", http.StatusMethodNotAllowed)
	o.checkLayers(o.mustAccept("acme", "app:1"), mondayLayer)
}

func TestPinImages_FallsBackOnlyDuringAnOutage(t *testing.T) {
	o := newOrigin(newFixture(t))
	o.pushImage("app:1", baseLayer)
	want := o.mustAccept("acme", "app:1").Pins[0]
	o.failOver()
	checkFallback := func(cause string) {
		t.Helper()
		if got := o.mustAccept("acme", "app:1"); got.Pins[0] != want || !strings.Contains(got.ImageWarning, cause) {
			t.Errorf("%s: got %v with warning %q, want the stored image and a warning with the cause", cause, got.Pins, got.ImageWarning)
		}
		if _, err := o.submit("other", "app:1"); !errors.Is(err, gang.ErrNotNow) {
			t.Errorf("%s: another tenant got %v, want ErrNotNow", cause, err)
		}
	}
	for _, status := range []int{429, 500, 503} {
		o.respondWith("/manifests/", status)
		checkFallback(fmt.Sprint("status ", status))
	}
	for status, text := range map[int]string{401: "denied", 403: "denied", 404: "not found"} {
		o.respondWith("/manifests/", status)
		o.mustRefuse("acme", "app:1", text)
		o.respondWith("", 503)
		if _, err := o.submit("acme", "app:1"); !errors.Is(err, gang.ErrNotNow) {
			t.Errorf("an outage after status %d returned %v, want ErrNotNow and no fallback", status, err)
		}
		o.respondWith("", 0)
		if got := o.mustAccept("acme", "app:1"); got.ImageWarning != "" {
			t.Errorf("got warning %q, want none", got.ImageWarning)
		}
	}
	o.server.Close()
	checkFallback("unavailable")
}

func TestPinImages_KeepsAnImageFromAnEarlierRelease(t *testing.T) {
	o := newOrigin(newFixture(t))
	_, platform := o.pushImage("app:1", baseLayer)
	name := "tenant-image:acme:" + o.host + "/app"
	digest := weights.Sum(nil)
	o.withLock(func() {
		o.records[catalog.Key(name)] = fmt.Appendf(nil, `{"v":1,"name":%q,"current":%q,"versions":[{"digest":%[2]q,"bytes":9,"files":2,"source":%q}]}`, name, digest, o.host+"/app@"+platform)
	})
	o.failOver()
	if got := o.mustAccept("acme", "app:1").Pins[0]; got.Digest != digest || got.Layered {
		t.Errorf("got pin %#v, want the stored image without layers", got)
	}
	o.checkDownloads(baseLayer, 0)
}

func TestPin_TemplateImageChangesOnlyWithPull(t *testing.T) {
	o := newOrigin(newFixture(t))
	o.respondWith("/down/", http.StatusServiceUnavailable)
	if _, err := o.registry.Pin(t.Context(), new(gang.Spec), o.host+"/down:1"); !errors.Is(err, gang.ErrNotNow) {
		t.Errorf("Pin with the OCI registry down returned %v, want ErrNotNow", err)
	}
	pinned := func(tag int) (spec gang.Spec) {
		for err := catalog.ErrConverting; errors.Is(err, catalog.ErrConverting); time.Sleep(5 * time.Millisecond) {
			_, err = o.registry.Pin(t.Context(), &spec, fmt.Sprint(o.host, "/wan:", tag))
		}
		return spec
	}
	o.pushImage("wan:0", baseLayer)
	o.pushImage("wan:1", baseLayer)
	var gangs sync.WaitGroup
	for i := range 8 {
		gangs.Go(func() { pinned(i % 2) })
	}
	gangs.Wait()
	o.failOver()
	o.pushImage("wan:1", baseLayer, mondayLayer)
	o.checkLayers(pinned(1), baseLayer)
	o.mustAccept("", "wan:1")
	o.checkLayers(pinned(1), baseLayer, mondayLayer)
	o.checkLayers(pinned(0), baseLayer)
	o.checkDownloads(baseLayer, 1)
}

func TestPinImages_MovedTagWithFailingRegistry(t *testing.T) {
	o := newOrigin(newFixture(t))
	o.pushImage("app:1", baseLayer)
	o.mustAccept("acme", "app:1")
	moved, _ := o.pushImage("app:1", mondayLayer)
	o.respondWith("GET /v2/app/manifests/", http.StatusTooManyRequests)
	if got := o.mustAccept("acme", "app:1").ImageWarning; !strings.Contains(got, "now points to "+moved[:19]) {
		t.Errorf("got warning %q, want it to name the tag's new digest", got)
	}
	var nextStatus atomic.Int64
	nextStatus.Store(http.StatusBadGateway)
	o.withLock(func() {
		o.match = "HEAD"
		o.status = func(*http.Request) int { return int(nextStatus.Swap(0)) }
	})
	o.checkLayers(o.mustAccept("acme", "app:1"), mondayLayer)
}

func TestImport_SmallLayerOvertakesLargeOnes(t *testing.T) {
	o := newOrigin(newFixture(t))
	term, err := o.registry.awaitTerm(t.Context())
	o.must(err)
	o.must(term.images.imports.largeSlots.Acquire(t.Context(), parallelLayers))
	o.pushImage("app:1", mondayLayer)
	o.checkLayers(o.mustAccept("acme", "app:1"), mondayLayer)
}

func TestImport_StalledRegistryLosesItsSlot(t *testing.T) {
	o := newOrigin(newFixture(t))
	layer := layerOf("stalled", 100)
	o.pushImage("app:1", layer)
	term, err := o.registry.awaitTerm(t.Context())
	o.must(err)
	term.images.imports.slotTimeout = 50 * time.Millisecond
	defer close(o.block(weights.Sum(layer)))
	if _, err := o.submit("acme", "app:1"); !errors.Is(err, gang.ErrNotNow) || !strings.Contains(err.Error(), "took more than") {
		t.Errorf("got %v, want a timeout that may be retried", err)
	}
	if !term.images.imports.smallSlots.TryAcquire(parallelLayers) {
		t.Error("the download slot was not released")
	}
}

func TestImport_RepeatedCorruptionIsRefused(t *testing.T) {
	o := newOrigin(newFixture(t))
	layer := layerOf("file", 10)
	for i := range maxUnverified { // each tag has its own failureTTL
		o.pushImage(fmt.Sprint("app:", i), layer)
	}
	o.respondWith(weights.Sum(layer), http.StatusOK)
	for i := 1; i < maxUnverified; i++ {
		if _, err := o.submit("acme", fmt.Sprint("app:", i)); !errors.Is(err, gang.ErrNotNow) {
			t.Fatalf("attempt %d returned %v, want ErrNotNow", i, err)
		}
	}
	o.mustRefuse("acme", "app:0", "does not match")
}

func TestPin_DoesNotWaitForALongImport(t *testing.T) {
	o := newOrigin(newFixture(t))
	term, err := o.registry.awaitTerm(t.Context())
	o.must(err)
	pull, err := catalog.OperatorPull(o.host + "/wan:1")
	o.must(err)
	term.images.imports.jobs[keyOf(pull)] = &importJob{pull: pull, image: new(image.Image), started: time.Now().Add(-time.Minute)}
	ended, cancel := context.WithCancel(t.Context())
	cancel() // if Pin waited, it would return context.Canceled
	if _, err := o.registry.Pin(ended, new(gang.Spec), o.host+"/wan:1"); !errors.Is(err, catalog.ErrConverting) {
		t.Errorf("Pin returned %v, want ErrConverting", err)
	}
}

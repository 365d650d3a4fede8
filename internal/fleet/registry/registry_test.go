package registry

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// fixture is a registry on a real blob store. It stands in for Consul and the cluster.
type fixture struct {
	t        *testing.T
	registry *Registry
	dir      string
	resign   func()

	mu        sync.Mutex
	records   map[string][]byte
	usage     catalog.Usage
	warmLanes int
	// loadFailure and videoFailure are the reasons for which the cluster finds a candidate broken.
	loadFailure, videoFailure string
	declared                  catalog.Declaration
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, dir: t.TempDir(), records: map[string][]byte{}, resign: func() {}}
	f.failOver()
	t.Cleanup(func() { f.resign() })
	return f
}

func (f *fixture) failOver() {
	f.resign()
	blobs, err := blob.Open(f.t.Context(), "file://"+f.dir)
	f.must(err)
	f.registry = New(Config{Load: f.load, Blobs: blobs, Cluster: f, Log: hclog.NewNullLogger()})
	ctx, cancel := context.WithCancel(f.t.Context())
	var leading sync.WaitGroup
	leading.Go(func() { f.registry.Lead(ctx, f) })
	f.resign = func() { cancel(); leading.Wait(); blobs.Close() }
	_, loaded := f.registry.currentTerm()
	<-loaded
}

func (f *fixture) withLock(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

func (f *fixture) load(_ context.Context, prefix string) (found map[string][]byte, _ error) {
	f.withLock(func() { found = maps.Clone(f.records) })
	maps.DeleteFunc(found, func(key string, value []byte) bool { return value == nil || !strings.HasPrefix(key, prefix) })
	return found, nil
}

func (f *fixture) Commit(_ context.Context, batches []gang.Batch) (int, error) {
	for _, batch := range batches {
		for _, c := range batch {
			f.withLock(func() { f.records[c.Key] = c.Value })
		}
	}
	return len(batches), nil
}

func (f *fixture) Prefetch(context.Context, weights.Prefetch) error { return nil }
func (f *fixture) TypicalGang(string) gang.Spec                     { return gang.Spec{} }

func (f *fixture) Usage(context.Context, string) (u catalog.Usage, _ error) {
	f.withLock(func() { u = f.usage })
	return u, nil
}

func (f *fixture) Declare(_ context.Context, d catalog.Declaration) error {
	f.withLock(func() { f.declared = d })
	return nil
}

func (f *fixture) Warmth(context.Context, string) (w catalog.Warmth, _ error) {
	f.withLock(func() { w = catalog.Warmth{Ready: f.warmLanes, Broken: f.loadFailure} })
	return w, nil
}

func (f *fixture) WhyBroken(context.Context, string, int64) (why string, _ error) {
	f.withLock(func() { why = f.videoFailure })
	return why, nil
}

func (f *fixture) CheckTemplate(_ context.Context, name string) error {
	if name != "wan" {
		return gang.RefuseField("template", "%s does not exist", name)
	}
	return nil
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) eventually(what string, done func() bool) {
	f.t.Helper()
	for deadline := time.Now().Add(time.Minute); !done(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			f.t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func (f *fixture) upload(content string) weights.File {
	sum := weights.Sum([]byte(content))
	f.must(f.registry.PutPiece(f.t.Context(), sum, []byte(content)))
	return weights.File{Path: content, Bytes: int64(len(content)), Pieces: []string{sum}}
}

func (f *fixture) push(name string, contents ...string) (digest string) {
	var files []weights.File
	for _, content := range contents {
		files = append(files, f.upload(content))
	}
	v, err := f.registry.Publish(f.t.Context(), name, "", files)
	f.must(err)
	return v.Digest
}

// pinnedDigests returns the digests that Pin gives a gang, or the type of its error.
func (f *fixture) pinnedDigests(spec gang.Spec, image string) string {
	release, err := f.registry.Pin(f.t.Context(), &spec, image)
	if err != nil {
		return fmt.Sprintf("%T", err)
	}
	release()
	return spec.Pins.Key()
}

const refusedErrorType = "*gang.RefusedError"

func TestPin_ResolvesModelVersions(t *testing.T) {
	f := newFixture(t)
	first, second := f.push("wan", "a"), f.push("wan", "b")
	f.withLock(func() { f.records[catalog.Key("corrupt")] = []byte("{") })
	f.failOver()
	for _, c := range []struct {
		spec gang.Spec
		want string
	}{
		{gang.Spec{Model: "wan"}, first},
		{gang.Spec{Template: "wan"}, first},
		{gang.Spec{Model: "wan@" + second[:6]}, second},
		{gang.Spec{Model: "other"}, ""},
		{gang.Spec{Model: "wan", Video: "accepted before the first push"}, ""},
		{gang.Spec{Model: "wan@000000"}, refusedErrorType},
		{gang.Spec{Model: "other@000000"}, refusedErrorType},
		{gang.Spec{Model: "corrupt"}, refusedErrorType},
	} {
		if got := f.pinnedDigests(c.spec, ""); got != c.want {
			t.Errorf("%+v: got %q, want %q", c.spec, got, c.want)
		}
	}
}

func TestPublish_RefusesBadManifests(t *testing.T) {
	f := newFixture(t)
	pieces := f.upload("a").Pieces
	for want, file := range map[string]weights.File{
		"escapes":           {Path: "../a", Bytes: 1, Pieces: pieces},
		"expected 2":        {Path: "a", Bytes: 2, Pieces: pieces},
		"not been uploaded": {Path: "a", Bytes: 1, Pieces: []string{weights.Sum([]byte("b"))}},
	} {
		if _, err := f.registry.Publish(t.Context(), "wan", "", []weights.File{file}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if f.registry.PutPiece(t.Context(), pieces[0], []byte("b")) == nil {
		t.Error("PutPiece accepted content that does not match the hash")
	}
}

func TestRemove_RefusesVersionInUse(t *testing.T) {
	f := newFixture(t)
	f.push("wan", "a")
	second := f.push("wan", "b")
	expectInUse := func(by string) {
		for _, version := range []string{second, ""} {
			if err := f.registry.Remove(t.Context(), "wan", version); !errors.Is(err, catalog.ErrInUse) {
				t.Fatalf("Remove(%q) while %s uses it returned %v, want ErrInUse", version, by, err)
			}
		}
	}
	release, err := f.registry.Pin(t.Context(), &gang.Spec{Model: "wan@" + second}, "")
	f.must(err)
	expectInUse("a submission")
	release()
	f.usage.Videos = 1
	expectInUse("a video")
	f.usage.Videos = 0
	f.usage.Gangs = 1
	expectInUse("a gang")
	f.usage.Gangs = 0
	f.must(f.registry.Remove(t.Context(), "wan", second))
	if got := f.pinnedDigests(gang.Spec{Model: "wan@" + second}, ""); got != refusedErrorType {
		t.Errorf("a removed version resolves to %q", got)
	}
}

func TestRemove_DeletesOnlyUnusedFiles(t *testing.T) {
	f := newFixture(t)
	path := func(content string) string {
		return filepath.Join(f.dir, weights.PieceKey(weights.Sum([]byte(content))))
	}
	f.push("wan", "shared", "own")
	f.push("wan", "same version")
	f.push("other", "shared")
	f.push("other", "same version")
	f.push("lost", "not in Consul")
	f.upload("being pushed")
	f.upload("abandoned")
	for _, content := range []string{"abandoned", "shared", "not in Consul"} {
		f.must(os.Chtimes(path(content), time.Time{}, time.Now().Add(-2*abandonedAfter)))
	}
	f.withLock(func() { delete(f.records, catalog.Key("lost")) })
	f.must(f.registry.Remove(t.Context(), "wan", ""))
	f.failOver()
	f.eventually("the tombstone is gone", func() bool {
		left, _ := f.load(t.Context(), tombstonePrefix)
		return len(left) == 0
	})
	for content, kept := range map[string]bool{"own": false, "abandoned": false, "shared": true, "same version": true, "not in Consul": true, "being pushed": true} {
		if _, err := os.Stat(path(content)); (err == nil) != kept {
			t.Errorf("%s: %v, want kept = %v", content, err, kept)
		}
	}
}

func TestRollout_SurvivesFailoverInEveryPhase(t *testing.T) {
	f := newFixture(t)
	first, second := f.push("wan", "a"), f.push("wan", "b")
	expect := func(phase catalog.Phase, waiting, digest string) {
		t.Helper()
		f.failOver()
		f.eventually(string(phase), func() bool {
			s, err := f.registry.Status(t.Context(), "wan")
			return err == nil && s.Rollout.Phase == phase && strings.Contains(s.Waiting, waiting)
		})
		if got := f.pinnedDigests(gang.Spec{Model: "wan"}, ""); got != digest {
			t.Errorf("while %q, a gang got %s, want %s", phase, got, digest)
		}
	}
	f.usage.Nodes = []weights.NodeStatus{{State: weights.Ready}, {State: weights.Failed, Reason: "disk full"}}
	f.must(f.registry.StartRollout(t.Context(), "wan", catalog.Rollout{Digest: second[:8], Percent: 100, Warm: catalog.Lanes{Count: 2, Template: "wan", GPUs: 8}}))
	expect(catalog.Prefetching, "disk full", first)
	f.withLock(func() {
		f.usage.Nodes = f.usage.Nodes[:1]
		f.warmLanes = 1
	})
	expect(catalog.Warming, "1 of 2 lanes", first)
	f.withLock(func() { f.warmLanes = 2 })
	expect(catalog.Serving, "", second)
	f.must(f.registry.Promote(t.Context(), "wan", ""))
	expect("", "", second)
	f.must(f.registry.RollBack(t.Context(), "wan"))
	expect("", "", first)
}

func TestStartRollout_RefusesInvalidLanes(t *testing.T) {
	f := newFixture(t)
	f.push("wan", "a")
	second := f.push("wan", "b")
	for _, lanes := range []catalog.Lanes{{Count: 1, Template: "typo", GPUs: 8}, {Template: "wan"}, {GPUs: 8}} {
		if err := f.registry.StartRollout(t.Context(), "wan", catalog.Rollout{Digest: second, Warm: lanes}); !errors.As(err, new(*gang.RefusedError)) {
			t.Errorf("StartRollout with lanes %+v returned %v, want a refusal", lanes, err)
		}
	}
	if s, err := f.registry.Status(t.Context(), "wan"); err != nil || s.Rollout.Active() {
		t.Errorf("Status returned rollout %+v and error %v, want neither", s.Rollout, err)
	}
}

func TestRollout_DeclaresItsLanesUntilItEnds(t *testing.T) {
	f := newFixture(t)
	first, second := f.push("wan", "a"), f.push("wan", "b")
	isDeclared := func() (importer bool) {
		f.withLock(func() {
			d := f.declared
			importer = len(d.Models) == 1 && len(d.Warming) == 1 && d.Warming[0].Lanes == 2 && d.Warming[0].Spec.Model == d.Models[0].Pin(second).String()
		})
		return importer
	}
	f.withLock(func() { f.usage.Nodes = []weights.NodeStatus{{State: weights.Ready}} })
	for name, end := range map[string]func() error{
		"a rollback":                         func() error { return f.registry.RollBack(t.Context(), "wan") },
		"a promotion of the current version": func() error { return f.registry.Promote(t.Context(), "wan", first) },
	} {
		f.must(f.registry.StartRollout(t.Context(), "wan", catalog.Rollout{Digest: second, Warm: catalog.Lanes{Count: 2, Template: "wan", GPUs: 8}}))
		f.eventually("the lanes are declared", isDeclared)
		f.must(end())
		f.eventually(name+" withdraws the declared lanes", func() bool { return !isDeclared() })
	}
}

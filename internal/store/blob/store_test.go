package blob

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	_ "gocloud.dev/blob/memblob"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

// forEachStore runs a test on each kind of store.
func forEachStore(t *testing.T, test func(t *testing.T, s *Store)) {
	for _, kind := range []string{"file", "mem", "s3"} {
		t.Run(kind, func(t *testing.T) {
			url := "mem://"
			switch kind {
			case "file":
				url = "file://" + filepath.Join(t.TempDir(), "not", "there", "yet")
			case "s3":
				url = blobtest.NewS3(t).URL
			}
			test(t, openStore(t, url))
		})
	}
}

func openStore(t *testing.T, url string) *Store {
	t.Helper()
	s, err := Open(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	s.retry = backoff{attempts: 4, firstPause: time.Millisecond, maxPause: time.Millisecond, timeout: 5 * time.Second}
	t.Cleanup(func() { s.Close() })
	return s
}

func TestPutContent_StoresOnceUnderTheHash(t *testing.T) {
	forEachStore(t, func(t *testing.T, s *Store) {
		content := bytes.Repeat([]byte("frame "), 1<<16)
		var first gang.Artifact
		for range 2 {
			a, err := s.PutContent(t.Context(), "artifacts/sea-1/", bytes.NewReader(content), ".mp4", "video/mp4")
			if err != nil {
				t.Fatal(err)
			}
			if first.Key == "" {
				first = a
			}
			if a != first || a.Key != "artifacts/sea-1/"+a.SHA256+".mp4" || a.Bytes != int64(len(content)) || a.ContentType != "video/mp4" {
				t.Fatalf("got artifact %+v, first %+v", a, first)
			}
		}
		var back bytes.Buffer
		if err := s.Fetch(t.Context(), first, &back); err != nil || !bytes.Equal(back.Bytes(), content) {
			t.Fatalf("fetched %d bytes, error %v", back.Len(), err)
		}
		r, err := s.Open(t.Context(), first.Key)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		if _, err := r.Seek(-6, io.SeekEnd); err != nil {
			t.Fatal(err)
		}
		if tail, err := io.ReadAll(r); string(tail) != "frame " || err != nil {
			t.Fatalf("the last 6 bytes are %q (error: %v), want the last frame", tail, err)
		}
	})
}

func TestFetch_DetectsCorruption(t *testing.T) {
	forEachStore(t, func(t *testing.T, s *Store) {
		a, err := s.PutContent(t.Context(), "artifacts/sea-1/", strings.NewReader("whole"), "", "text/plain")
		if err != nil {
			t.Fatal(err)
		}
		long := a
		short := a
		other := a
		gone := a
		noChecksum := a
		long.Bytes++
		short.Bytes--
		other.SHA256 = strings.Repeat("0", 64)
		gone.Key += "x"
		noChecksum.SHA256 = ""
		for name, c := range map[string]struct {
			a    gang.Artifact
			want error
		}{
			"longer than stored": {long, ErrDamaged}, "shorter": {short, ErrDamaged},
			"other content": {other, ErrDamaged}, "gone": {gone, ErrNotFound},
		} {
			if err := s.Fetch(t.Context(), c.a, io.Discard); !errors.Is(err, c.want) {
				t.Errorf("%s: Fetch returned the wrong error: %v", name, err)
			}
		}
		if err := s.Fetch(t.Context(), noChecksum, io.Discard); err == nil {
			t.Error("an artifact without a SHA-256 was fetched unchecked")
		}
	})
}

func TestPublish_KeepsFirstContent(t *testing.T) {
	type manifest struct{ Step int }
	forEachStore(t, func(t *testing.T, s *Store) {
		const key = "gangs/sea-1/checkpoints/8"
		var got manifest
		if err := s.ReadManifest(t.Context(), key, &got); !errors.Is(err, ErrNotFound) {
			t.Fatalf("ReadManifest before Publish returned %v, want ErrNotFound", err)
		}
		for range 2 {
			if err := s.Publish(t.Context(), key, manifest{8}); err != nil {
				t.Fatal(err)
			}
		}
		err := s.Publish(t.Context(), key, manifest{9})
		var published *PublishedError
		if !errors.As(err, &published) || !errors.Is(err, ErrAlreadyPublished) || string(published.Existing) != `{"Step":8}` {
			t.Fatalf("Publish of different content returned %v, want a PublishedError with the first content", err)
		}
		if err := s.ReadManifest(t.Context(), key, &got); err != nil || got.Step != 8 {
			t.Fatalf("ReadManifest = %+v, %v, want step 8", got, err)
		}
	})
}

func TestPublish_OneConcurrentCallerWins(t *testing.T) {
	forEachStore(t, func(t *testing.T, s *Store) {
		const publishers = 8
		results := make([]error, publishers)
		var wg sync.WaitGroup
		for i := range publishers {
			wg.Go(func() { results[i] = s.Publish(t.Context(), "videos/v1", i) })
		}
		wg.Wait()
		winners := 0
		for i, err := range results {
			switch {
			case err == nil:
				winners++
			case !errors.Is(err, ErrAlreadyPublished):
				t.Errorf("publisher %d: %v", i, err)
			}
		}
		if winners != 1 {
			t.Fatalf("%d publishers won, want 1", winners)
		}
	})
}

// Large content is sent to S3 in parts, and must not overwrite an object either.
func TestUpload_NeverOverwritesAnObject(t *testing.T) {
	forEachStore(t, func(t *testing.T, s *Store) {
		for name, size := range map[string]int{"small": 10, "large": 16 << 20} {
			first := bytes.Repeat([]byte("1"), size)
			second := bytes.Repeat([]byte("2"), size)
			if err := s.upload(t.Context(), name, sourceOf(t, first), ""); err != nil {
				t.Fatal(err)
			}
			if err := s.upload(t.Context(), name, sourceOf(t, second), ""); !errors.Is(err, errExists) {
				t.Errorf("%s: the second upload returned %v, want errExists", name, err)
			}
			if got, err := readFrom(t, s, name, 0); got != string(first) || err != nil {
				t.Errorf("%s: read %d bytes (error: %v), want the first upload's content", name, len(got), err)
			}
		}
	})
}

func TestStore_ListsAndRemovesObjects(t *testing.T) {
	forEachStore(t, func(t *testing.T, s *Store) {
		for _, key := range []string{"a/2/x", "a/1/y", "a/1/x", "ab/x"} {
			if err := s.Publish(t.Context(), key, key); err != nil {
				t.Fatal(err)
			}
		}
		keys := func(found []string, err error) string { return fmt.Sprint(found, err) }
		for _, c := range []struct{ what, got, want string }{
			{"all", keys(s.Keys(t.Context(), "a/")), "[a/1/x a/1/y a/2/x] <nil>"},
			{"the first", keys(s.First(t.Context(), "a/", 2)), "[a/1/x a/1/y] <nil>"},
			{"folders", keys(s.Folders(t.Context(), "a/")), "[a/1/ a/2/] <nil>"},
			{"none", keys(s.Keys(t.Context(), "b/")), "[] <nil>"},
		} {
			if c.got != c.want {
				t.Errorf("%s: wrong listing %s", c.what, c.got)
			}
		}
		for range 2 { // removing a missing object is not an error
			if err := s.Remove(t.Context(), "a/1/x", "a/1/y"); err != nil {
				t.Fatal(err)
			}
		}
		if left := keys(s.Keys(t.Context(), "a/")); left != "[a/2/x] <nil>" {
			t.Errorf("the remaining keys are %s, want only a/2/x", left)
		}
		if _, err := s.Open(t.Context(), "a/1/x"); !errors.Is(err, ErrNotFound) {
			t.Errorf("Open of a removed object returned %v, want ErrNotFound", err)
		}
	})
}

func TestStore_RefusesInvalidInput(t *testing.T) {
	s := openStore(t, "mem://")
	for _, key := range []string{"", "/a", "a/", "a//b", "../a", "a/../b", ".partial/x", "a b", "a\nb", strings.Repeat("a", maxKeyLen+1)} {
		if err := s.Publish(t.Context(), key, 1); err == nil {
			t.Errorf("Publish accepted the invalid key %q", key)
		}
		if _, err := s.Stat(t.Context(), key); err == nil {
			t.Errorf("Stat accepted the invalid key %q", key)
		}
	}
	if err := s.Publish(t.Context(), "artifacts/x", 1); err == nil {
		t.Error("Publish accepted a key below the artifact prefix")
	}
	if err := s.Publish(t.Context(), "big", strings.Repeat("x", maxManifestBytes)); err == nil {
		t.Error("Publish accepted a manifest over the size limit")
	}
	if _, err := s.PutContent(t.Context(), "artifacts/sea-1/", strings.NewReader(""), "/../x", ""); err == nil {
		t.Error("PutContent accepted an invalid extension")
	}
	for _, url := range []string{"file://relative/dir", "file:///dir?metadata=x", "nfs://host/dir", "::"} {
		if _, err := Open(t.Context(), url); err == nil {
			t.Errorf("Open accepted the invalid URL %q", url)
		}
	}
}

func TestDirectory_RemovesStalePartialFiles(t *testing.T) {
	root := t.TempDir()
	s := openStore(t, "file://"+root)
	old := filepath.Join(root, partialDir, "old")
	young := filepath.Join(root, partialDir, "young")
	for path, age := range map[string]time.Duration{old: 2 * partialAge, young: 0} {
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(path, time.Time{}, time.Now().Add(-age)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.PutContent(t.Context(), "artifacts/sea-1/", strings.NewReader("x"), ".txt", ""); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := s.PutContent(ctx, "artifacts/sea-1/", strings.NewReader("y"), ".txt", ""); !errors.Is(err, context.Canceled) {
		t.Fatalf("a canceled PutContent returned %v, want context.Canceled", err)
	}
	openStore(t, "file://"+root)
	entries, err := os.ReadDir(filepath.Join(root, partialDir))
	if err != nil || len(entries) != 1 || entries[0].Name() != "young" {
		t.Fatalf("partial files = %v, %v, want only the young one", entries, err)
	}
}

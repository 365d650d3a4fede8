package compat

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/store/partial"
	"github.com/gangd/gangd/plugins/driver/spool"
)

func openStore(t *testing.T, dir string) *blob.Store {
	t.Helper()
	store, err := blob.Open(t.Context(), "file://"+dir)
	must(t, err)
	t.Cleanup(func() { store.Close() })
	return store
}

// copyStore opens a copy of a release's blob store, because opening a store writes to it.
func copyStore(t *testing.T, release string) *blob.Store {
	t.Helper()
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS(filepath.Join(release, "blob"))))
	return openStore(t, dir)
}

// This covers what a resume does not show, such as the numbers of saves and the evidence that a save is whole.
func TestCheckpoints_KeepEveryValue(t *testing.T) {
	eachRelease(t, "blob", func(t *testing.T, dir string) {
		store := copyStore(t, dir)
		blobs := filepath.Join(dir, "blob")
		paths, err := filepath.Glob(filepath.Join(blobs, "checkpoints/*/*/manifest.json"))
		if len(paths) == 0 {
			t.Fatalf("no checkpoints: %v", err)
		}
		for _, path := range paths {
			key := strings.TrimPrefix(path, blobs+"/")
			manifest, err := checkpoint.Load(t.Context(), store, key)
			must(t, err)
			requireRecordValues(t, key, "manifest", read(t, path), manifest)
			trees, err := manifest.Trees(t.Context(), store)
			must(t, err)
			for i, shard := range manifest.Shards {
				if shard.Name == "tree" {
					requireValues(t, shard.Key, read(t, blobs, shard.Key), trees[i])
				}
			}
		}
	})
}

// spooledGang is the content of spool.json: what the release itself uploaded from its spool.
type spooledGang struct {
	Gang gang.ID
	// Files are by their path in the output, and Logs by their key below logs/.
	Files, Logs map[string]string
}

func (g spooledGang) requirePartialOutput(t *testing.T, store *blob.Store) {
	t.Helper()
	listed, err := partial.Reader{Store: store}.List(t.Context(), &gang.Record{ID: g.Gang}, 0)
	must(t, err)
	files := make(map[string]string)
	for _, part := range listed.Parts {
		var archive bytes.Buffer
		must(t, store.Fetch(t.Context(), gang.Artifact{Key: part.Key, SHA256: part.SHA256, Bytes: part.Bytes}, &archive))
		maps.Copy(files, regularFiles(t, tar.NewReader(&archive)))
	}
	if !maps.Equal(files, g.Files) || listed.Warnings != nil {
		t.Errorf("the partial output is %q with warnings %q, want %q", files, listed.Warnings, g.Files)
	}
}

func regularFiles(t *testing.T, archive *tar.Reader) map[string]string {
	t.Helper()
	files := make(map[string]string)
	for {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		must(t, err)
		content, err := io.ReadAll(archive)
		must(t, err)
		if header.Typeflag == tar.TypeReg {
			files[header.Name] = string(content)
		}
	}
}

func TestPartialOutput_HasEveryFile(t *testing.T) {
	eachRelease(t, "spool.json", func(t *testing.T, dir string) {
		decode[spooledGang](t, read(t, dir, "spool.json")).requirePartialOutput(t, copyStore(t, dir))
	})
}

var storeDirectory = regexp.MustCompile(`file://[^#"]*`)

// restoreSpool recreates a rebooted node, whose weights cache links to a spool for the store in blobs. It returns the cache.
func restoreSpool(t *testing.T, release, blobs string) string {
	t.Helper()
	cacheDir := extractWeightsCache(t, release)
	link := filepath.Join(cacheDir, "partial-output")
	recorded, err := os.Readlink(link)
	must(t, err)
	spoolDir := filepath.Join(t.TempDir(), filepath.Base(recorded))
	must(t, os.Remove(link))
	must(t, os.Symlink(spoolDir, link))

	must(t, os.CopyFS(spoolDir, os.DirFS(filepath.Join(release, "spool"))))
	descriptions, err := filepath.Glob(filepath.Join(spoolDir, "*/*.json"))
	must(t, err)
	for _, path := range descriptions {
		redirected := storeDirectory.ReplaceAllLiteralString(read(t, path), "file://"+blobs)
		must(t, os.WriteFile(path, []byte(redirected), 0o600))
	}
	return cacheDir
}

// drainSpool runs a node's uploader until it has nothing left to try.
func drainSpool(t *testing.T, stateDir string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var uploader sync.WaitGroup
	defer uploader.Wait()
	defer cancel()
	limits := partial.Limits{MaxBytes: 1 << 20, Timeout: 30 * time.Second}
	uploader.Go(func() { spool.Serve(ctx, stateDir, limits, func() {}, hclog.Default()) })
	for spool.Pending(stateDir) {
		if ctx.Err() != nil {
			t.Fatal("the spool still has entries after a minute")
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func TestSpool_UploadsWhatTheReleaseLeft(t *testing.T) {
	eachRelease(t, "spool.json", func(t *testing.T, dir string) {
		blobs, stateDir := t.TempDir(), t.TempDir()
		must(t, os.WriteFile(filepath.Join(blobs, "store-id"), []byte(read(t, dir, "blob/store-id")), 0o644))
		must(t, spool.Recover(restoreSpool(t, dir, blobs), stateDir))
		drainSpool(t, stateDir)

		want := decode[spooledGang](t, read(t, dir, "spool.json"))
		want.requirePartialOutput(t, openStore(t, blobs))
		for key, text := range want.Logs {
			if got := read(t, blobs, "logs", key); got != text {
				t.Errorf("log %s is %q, want %q", key, got, text)
			}
		}
	})
}

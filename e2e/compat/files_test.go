package compat

import (
	"archive/tar"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/store/delivery"
	"github.com/gangd/gangd/internal/store/lifetime"
	"github.com/gangd/gangd/internal/store/pieces"
	"github.com/gangd/gangd/internal/store/ranklog"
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

// The test covers the values that a resume does not show, such as the numbers of saves and the evidence that a save
// is complete.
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
					requireRecordValues(t, shard.Key, "tree", read(t, blobs, shard.Key), trees[i])
				}
			}
		}
	})
}

// noRecords is the leader of a cluster whose records have all expired.
type noRecords struct{ lifetime.Leader }

func (noRecords) Gang(context.Context, gang.ID) (ganginfo.Status, error) {
	return ganginfo.Status{}, gang.ErrNotFound
}

func (noRecords) EndedGangs(context.Context) (ganginfo.EndedGangs, error) {
	return ganginfo.EndedGangs{}, nil
}

func (noRecords) Inherited(context.Context, gang.ID) (bool, error) { return false, nil }

// If an index entry were misread, its checkpoint would expire early, or never.
func TestFinalCheckpoints_KeepTheirExpiry(t *testing.T) {
	eachRelease(t, "blob/final-checkpoints", func(t *testing.T, blobs string) {
		store := copyStore(t, filepath.Dir(blobs))
		entries, err := os.ReadDir(filepath.Join(blobs, "final-checkpoints"))
		must(t, err)
		requireKept := func(now time.Time, isKept func(until string) bool) {
			service := lifetime.New(store, noRecords{}, lifetime.Retention{}, func() time.Time { return now })
			must(t, service.Upgrade(t.Context()))
			must(t, service.Step(t.Context()))
			for _, entry := range entries {
				id, until, _ := strings.Cut(entry.Name(), ".")
				_, err := checkpoint.Load(t.Context(), store, checkpoint.FinalPoint(gang.ID(id), 1).Key())
				if (err == nil) != isKept(until) {
					t.Errorf("in %d, loading the checkpoint of %s gives the error %v", now.Year(), entry.Name(), err)
				}
			}
		}
		// The recorder moves each expiry to the start of 2100. An entry that ends in 0 has none.
		requireKept(time.Date(2099, time.December, 31, 0, 0, 0, 0, time.UTC), func(string) bool { return true })
		requireKept(time.Date(2100, time.January, 2, 0, 0, 0, 0, time.UTC), func(until string) bool { return until == "0" })
	})
}

func TestLogs_KeepUnfinishedLines(t *testing.T) {
	type runningGang struct {
		Record json.RawMessage
		// Lines and Unfinished are the texts that the release served.
		Lines, Unfinished []string
	}
	texts := func(lines []gang.LogLine) (out []string) {
		for _, line := range lines {
			out = append(out, line.Text)
		}
		return out
	}
	eachRelease(t, "unfinished-log.json", func(t *testing.T, dir string) {
		want := decode[runningGang](t, read(t, dir, "unfinished-log.json"))
		record := decode[gang.Record](t, string(want.Record))
		blobs := t.TempDir()
		must(t, os.CopyFS(blobs, os.DirFS(filepath.Join(dir, "unfinished-log"))))

		page, err := ranklog.Reader{Store: openStore(t, blobs)}.Read(t.Context(), &record, client.LogQuery{})
		must(t, err)
		if !slices.Equal(texts(page.Lines), want.Lines) || !slices.Equal(texts(page.Unfinished), want.Unfinished) {
			t.Errorf("the log has %q and then %q, want %q and then %q", texts(page.Lines), texts(page.Unfinished), want.Lines, want.Unfinished)
		}
	})
}

// spooledGang is the content of a spool*.json: what the release itself uploaded from its spool.
type spooledGang struct {
	Gang gang.ID
	// Files is keyed by the path in the output, and Logs by the key below logs/.
	Files, Logs map[string]string
}

func (g spooledGang) requirePartialOutput(t *testing.T, store *blob.Store) {
	t.Helper()
	listed, err := delivery.Reader{Store: store}.List(t.Context(), &gang.Record{ID: g.Gang}, 0)
	must(t, err)
	files := make(map[string]string)
	for _, part := range listed.Parts {
		archive, err := pieces.Open(t.Context(), store, part.Key)
		must(t, err)
		maps.Copy(files, regularFiles(t, tar.NewReader(archive)))
		must(t, archive.Close())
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
	eachFixture(t, "spool*.json", func(t *testing.T, path string) {
		decode[spooledGang](t, read(t, path)).requirePartialOutput(t, copyStore(t, filepath.Dir(path)))
	})
}

var (
	storeDirectory = regexp.MustCompile(`file://[^#"]*`)
	// baselineOwner matches the recorded user whose files count as output. It is replaced, because Git does not keep
	// the files' owner.
	baselineOwner = regexp.MustCompile(`"o":\d+`)
)

// restoreSpool recreates the state of a rebooted node, whose weights cache links to a spool for the store in blobs.
// It returns the cache's directory.
func restoreSpool(t *testing.T, fixture, blobs string) string {
	t.Helper()
	cacheDir := extractWeightsCache(t, filepath.Dir(fixture))
	link := filepath.Join(cacheDir, "partial-output")
	recorded, err := os.Readlink(link)
	must(t, err)
	spoolDir := filepath.Join(t.TempDir(), filepath.Base(recorded))
	must(t, os.Remove(link))
	must(t, os.Symlink(spoolDir, link))

	must(t, os.CopyFS(spoolDir, os.DirFS(fixture)))
	descriptions, err := filepath.Glob(filepath.Join(spoolDir, "*/*.json"))
	must(t, err)
	for _, path := range descriptions {
		redirected := storeDirectory.ReplaceAllLiteralString(read(t, path), "file://"+blobs)
		redirected = baselineOwner.ReplaceAllLiteralString(redirected, fmt.Sprintf(`"o":%d`, os.Geteuid()))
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
	u := &spool.Uploader{StateDir: stateDir, OutageTimeout: 30 * time.Second, Changed: func() {}, Log: hclog.Default()}
	uploader.Go(func() { u.Serve(ctx) })
	for spool.HasPendingUploads(stateDir) {
		if ctx.Err() != nil {
			t.Fatal("the spool still has entries after a minute")
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func TestSpool_UploadsReleasedEntries(t *testing.T) {
	eachFixture(t, "spool*.json", func(t *testing.T, path string) {
		dir := filepath.Dir(path)
		blobs, stateDir := t.TempDir(), t.TempDir()
		must(t, os.WriteFile(filepath.Join(blobs, "store-id"), []byte(read(t, dir, "blob/store-id")), 0o644))
		must(t, spool.Recover(restoreSpool(t, strings.TrimSuffix(path, ".json"), blobs), stateDir))
		drainSpool(t, stateDir)

		want := decode[spooledGang](t, read(t, path))
		want.requirePartialOutput(t, openStore(t, blobs))
		for key, text := range want.Logs {
			if got := read(t, blobs, "logs", key); got != text {
				t.Errorf("log %s is %q, want %q", key, got, text)
			}
		}
	})
}

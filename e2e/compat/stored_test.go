package compat

import (
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/recovery"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/fleet/weights/cache"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/video"
)

// decodeRecord decodes a record as the package that owns it does. It returns nil for the keys of the election and the
// change log, which hold no lasting state.
func decodeRecord(key string, value []byte) (any, error) {
	switch kind, _, _ := strings.Cut(key, "/"); kind {
	case "leader", "epoch", "seal", "heartbeat", "agents", "log":
		return nil, nil
	case "detached": // not JSON; TestCoreStoredData checks its effect
		return nil, nil
	case blob.IDKey:
		return blob.ParseID(value)
	case "models":
		return catalog.Decode(key, value)
	case "videos":
		return video.Decode(key, value)
	case "usage":
		return video.DecodeUsage(key, value)
	case "webhooks":
		return video.DecodeEndpoint(key, value)
	case "outbox":
		return video.DecodeDelivery(key, value)
	}
	if record := recovery.ReadAhead(key, value); record != nil {
		return record, nil
	}
	return nil, fmt.Errorf("the coordinator rejects %s: %s", key, value)
}

// consulPair is an entry of `consul kv export`.
type consulPair struct {
	Key   string
	Value []byte
}

// The test covers the values that the API does not show, or that change with the date, such as pool orders and learned times.
func TestConsulRecords_KeepEveryValue(t *testing.T) {
	eachFixture(t, "consul*.json", func(t *testing.T, path string) {
		for _, p := range decode[[]consulPair](t, read(t, path)) {
			key := strings.TrimPrefix(p.Key, "gangd/")
			kind, _, _ := strings.Cut(key, "/")
			record, err := decodeRecord(key, p.Value)
			if err != nil {
				t.Error(err)
			} else if record != nil {
				requireRecordValues(t, key, kind, string(p.Value), record)
			}
		}
	})
}

func extractWeightsCache(t *testing.T, release string) string {
	t.Helper()
	dir := t.TempDir()
	output(t, "tar", "-xf", filepath.Join(release, "weights-cache.tar"), "-C", dir)
	return dir
}

// A cache that is not recognized is silently downloaded again, so a cluster would not show the loss.
// An image is ready only if its unpacked layers are found too.
func TestWeightsCache_OpensWithEveryVersionReady(t *testing.T) {
	eachRelease(t, "weights-cache.tar", func(t *testing.T, dir string) {
		cacheDir := extractWeightsCache(t, dir)
		opened, err := cache.Open(cacheDir, 1<<20)
		must(t, err)
		defer opened.Close()
		for digest, files := range decode[map[string]map[string]string](t, read(t, dir, "weights.json")) {
			if !slices.ContainsFunc(opened.Copies(), func(c weights.Copy) bool { return c.Digest == digest && c.State == weights.Ready }) {
				t.Errorf("version %s is not ready: %+v", digest, opened.Copies())
			}
			lease, err := cache.Acquire(cacheDir, digest)
			must(t, err)
			for name, want := range files {
				if got := fmt.Sprintf("%x", sha256.Sum256([]byte(read(t, lease.Dir, name)))); got != want {
					t.Errorf("%s of %s has SHA-256 %s, want %s", name, digest, got, want)
				}
			}
			must(t, lease.Close())
		}
	})
}

// A replay also fails if the scheduling rules have changed since a release, but replay.Revision has not.
func TestRecording_PrintsEveryValue(t *testing.T) {
	eachFixture(t, "recording*.jsonl", func(t *testing.T, path string) {
		recorded := lines(read(t, path))[1:] // skip the header line
		printed := lines(gangd(t, "sim", "-replay", path, "-json"))
		if len(printed) != len(recorded) {
			t.Fatalf("%d of %d steps are printed", len(printed), len(recorded))
		}
		var decided []string
		for i, line := range recorded {
			requireValues(t, fmt.Sprint("step ", i+1), line, decode[any](t, printed[i]))
			if step := decode[map[string]any](t, line); step["decisions"] != nil {
				decided = append(decided, strconv.Itoa(int(step["n"].(float64))))
			}
		}
		requireNames(t, "step", decided, `^ *NAME `, gangd(t, "sim", "-replay", path))
	})
}

func TestRecording_ShowsEveryStart(t *testing.T) {
	eachRelease(t, "recording.jsonl", func(t *testing.T, dir string) {
		type step struct {
			N         int
			Decisions []struct{ Start struct{ ID string } }
		}
		path := filepath.Join(dir, "recording.jsonl")
		for _, line := range lines(read(t, path))[1:] {
			s := decode[step](t, line)
			for _, d := range s.Decisions {
				if id, at := d.Start.ID, strconv.Itoa(s.N); id != "" {
					requireNames(t, "gang", []string{id}, `^NAME `, gangd(t, "sim", "-replay", path, "-at", at))
					requireNames(t, "gang", []string{id}, `^NAME is running`, gangd(t, "sim", "-replay", path, "-at", at, "-explain", id))
				}
			}
		}
	})
}

package spool

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/partial"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/lane"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func TestServe_OutlastsAnOutageOfTheStore(t *testing.T) {
	for _, c := range []struct {
		age, outageLeft time.Duration
		want            int
	}{{71 * time.Hour, 3 * time.Minute, 2}, {73 * time.Hour, 3 * time.Minute, 0}, {100 * time.Hour, 0, 2}} { // the last node was off
		synctest.Test(t, func(t *testing.T) {
			store, state, alloc := t.TempDir(), t.TempDir(), allocdir.Dir(filepath.Join(t.TempDir(), "alloc"))
			url, laneDir, out := blob.WithID("file://"+store, "id"), lane.DirOf(state, "task"), filepath.Join(string(alloc), "out")
			must(t, os.MkdirAll(out, 0o755), os.WriteFile(filepath.Join(out, "model"), []byte("weights"), 0o644),
				Register(alloc, laneDir, &linkpb.Run{Gang: "sea-1", Attempt: 1, BlobUrl: url}, []taskdir.OutputDir{{Base: string(alloc), Name: "out"}}))
			_, err := Keep(alloc, laneDir)
			must(t, err, KeepLog(alloc, lane.DirOf(state, "other"), Log{BlobURL: url, Segments: map[string][]byte{"logs/a/b/c/d/0": []byte("line")}}))
			go Serve(t.Context(), state, partial.Limits{MaxBytes: 1 << 20, Timeout: time.Second}, func() {}, hclog.NewNullLogger())

			time.Sleep(110 * time.Second)
			waiting, _ := filepath.Glob(Dir(state) + "/*")
			if len(waiting) != 2 || Pending(state) || !Failing(state) {
				t.Fatalf("the spool has %v; it delays a reboot: %t, and scale-in: %t", waiting, Pending(state), Failing(state))
			}
			for _, dir := range waiting {
				must(t, os.Chtimes(dir, time.Time{}, time.Now().Add(-c.age)))
			}
			if Failing(state) != (c.age < 72*time.Hour) {
				t.Errorf("after %v, it delays scale-in: %t", c.age, Failing(state))
			}
			time.Sleep(c.outageLeft)
			must(t, os.WriteFile(filepath.Join(store, blob.IDKey), []byte(`"id"`), 0o644))
			time.Sleep(2 * time.Minute)
			waiting, _ = filepath.Glob(Dir(state) + "/*")
			if stored, _ := filepath.Glob(store + "/*/*/*/*/*/*"); len(stored) != c.want || len(waiting) > 0 {
				t.Errorf("after %v, the store has %v, and the spool %v", c.age, stored, waiting)
			}
		})
	}
}

func TestUpload_DoesNotRetryATruncatedLog(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, logName), nil, 0o600), upload(t.Context(), dir, partial.Limits{}))
}

func TestKeepForRestart_OmitsOnlyResumableDirectories(t *testing.T) {
	for _, resumable := range []bool{false, true} {
		alloc := allocdir.Dir(filepath.Join(t.TempDir(), "alloc"))
		laneDir := lane.DirOf(t.TempDir(), "task")
		must(t, os.MkdirAll(filepath.Join(string(alloc), "checkpoint/step-1"), 0o755))
		dirs := []taskdir.OutputDir{{Base: string(alloc), Name: "checkpoint", Resumable: resumable}}
		must(t, Register(alloc, laneDir, &linkpb.Run{Gang: "sea-1", Attempt: 1}, dirs))
		kept, err := KeepForRestart(alloc, laneDir)
		if must(t, err); kept == resumable {
			t.Errorf("resumable: %t, kept: %t", resumable, kept)
		}
	}
}

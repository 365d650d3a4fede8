package spool

import (
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/delivery/deliverytest"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/lane"
)

type files = deliverytest.Files

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// lab is a test node with one lane, whose run has not started.
type lab struct {
	*testing.T
	alloc    allocdir.Dir
	laneDir  lane.Dir
	draft    launch.RunDraft
	uploader *Uploader
	storeDir string
}

// newLab returns a lab that uses allocs as Nomad's alloc_dir.
func newLab(t *testing.T, allocs string) *lab {
	l := &lab{T: t, alloc: allocdir.Dir(filepath.Join(allocs, "alloc")), storeDir: t.TempDir()}
	l.uploader = &Uploader{StateDir: t.TempDir(), OutageTimeout: time.Second, Changed: func() {}, Log: hclog.NewNullLogger()}
	l.laneDir = lane.DirOf(l.uploader.StateDir, "task")
	l.draft.Lane = lane.Config{Protocol: "none", AllocDir: l.alloc}
	l.draft.Task = taskdir.Dir{Path: filepath.Join(string(l.alloc), "task")}
	l.draft.Run = &linkpb.Run{Gang: "sea-1", Attempt: 1, BlobUrl: "file://" + l.storeDir}
	must(t, os.MkdirAll(l.draft.Task.Join(taskdir.RunOutput(l.draft.Run)), 0o755))
	return l
}

func (l *lab) register() {
	dirs, err := l.draft.OutputDirs()
	must(l.T, err, Register(l.alloc, l.laneDir, l.draft.Run, dirs))
}

// run runs a script in the task directory. $out is the output directory.
func (l *lab) run(script string) {
	l.Helper()
	program := exec.Command("sh", "-ec", script)
	program.Dir = l.draft.Task.Path
	program.Env = append(os.Environ(), "out="+l.draft.Task.Join(taskdir.RunOutput(l.draft.Run)))
	if out, err := program.CombinedOutput(); err != nil {
		l.Fatalf("%s: %v: %s", script, err, out)
	}
}

func (l *lab) keep() Kept {
	l.Helper()
	kept, err := KeepUnfinished(l.alloc, l.laneDir, false)
	must(l.T, err)
	return kept
}

// uploadNew performs one round of Serve. It avoids Serve itself, whose watcher would stop synctest's clock.
func (l *lab) uploadNew() {
	for _, name := range l.uploader.scan(l.Context(), spoolPath(l.alloc)) {
		l.uploader.uploadNew(l.Context(), filepath.Join(spoolPath(l.alloc), name))
	}
}

func (l *lab) entries() []string {
	entries, err := filepath.Glob(spoolPath(l.alloc) + "/[0-9]*")
	must(l.T, err)
	return entries
}

func (l *lab) store() *blob.Store {
	store, err := blob.Open(l.Context(), "file://"+l.storeDir)
	must(l.T, err)
	l.Cleanup(func() { store.Close() })
	return store
}

// requireOutput uploads the spool, checks the gang's output, and returns the warnings about that output.
func (l *lab) requireOutput(want files) []string {
	l.Helper()
	l.uploadNew()
	got, listing := deliverytest.Fetch(l.T, l.store(), &gang.Record{ID: "sea-1", Attempt: 1})
	if !maps.Equal(got, want) || listing.Incomplete || len(l.entries()) > 0 {
		l.Errorf("got %q with the warnings %q, want %q; the spool still has %q", got, listing.Warnings, want, l.entries())
	}
	return listing.Warnings
}

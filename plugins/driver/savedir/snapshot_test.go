package savedir

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

func TestSnapshot_KeptFiles(t *testing.T) {
	for name, c := range map[string]struct{ keep, before, written, want string }{
		"all":                {"all", ".config c-9/a empty/", "c-10/a x.tmp next.partial/a a.lock train.log", ".config c-10/a c-9/a empty/ train.log"},
		"newest single file": {"newest", "old", "state", "state"},
		"newest directory":   {"newest", "config step-9/a step-9/b", "step-10/a step-10/.done", "config step-10/.done step-10/a"},
		"nested series":      {"newest", "run/e1.ckpt run/best.ckpt", "run/e2.ckpt", "run/best.ckpt run/e2.ckpt"},
		"unchanged sibling":  {"newest", "m/part0 m/part1", "m/part1", "m/part0 m/part1"},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGang(t, gang.CheckpointOptions{Keep: c.keep}, 1, 1)
			g.write(0, c.before)
			g.save(1, c.written)
			must(t, g.start(1, 1))
			g.requireFiles(0, c.want)
		})
	}
}

func TestSnapshot_RefusesAFileThatOnlyRootMayRead(t *testing.T) {
	for name, c := range map[string]struct {
		unprivileged bool
		owner        int
		mode         os.FileMode
		want         error
	}{
		"an operator's secret":   {true, 0, 0o600, os.ErrPermission},
		"a public file of root":  {true, 0, 0o644, nil},
		"the program's own file": {true, 54321, 0o600, nil},
		"a program that is root": {false, 0, 0o600, nil},
	} {
		g := newGang(t, gang.CheckpointOptions{}, 1, 1)
		g.dirs[0].Unprivileged = c.unprivileged
		g.write(0, "moved")
		must(t, os.Chown(g.path(0, "moved"), c.owner, 0))
		must(t, os.Chmod(g.path(0, "moved"), c.mode))
		g.begin(0)
		s, err := g.dirs[0].Snapshot(g.step)
		if err == nil {
			_, err = g.upload(s)
		}
		if !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

func TestUpload_ConcurrentChanges(t *testing.T) {
	for written, want := range map[string]error{"s2/model": nil, "train.log": nil, "s1/model": ErrChanged, "s1/optim": ErrChanged} {
		g := newGang(t, gang.CheckpointOptions{}, 1, 1)
		g.write(0, "s1/model train.log")
		g.begin(0)
		s := g.snapshot(0)
		g.write(0, written)
		g.remove(0, "s1/model")
		if _, err := g.upload(s); !errors.Is(err, want) {
			t.Errorf("after writing %s: got %v, want %v", written, err, want)
		}
	}
}

func TestUpload_ReadsOnlyNewFiles(t *testing.T) {
	g := newGang(t, withLayout(gang.LayoutMerged), 1, 1)
	g.save(0, "c-1/model")
	for _, resume := range []bool{false, true} {
		if resume {
			must(t, g.start(1, 1))
		}
		g.begin(0)
		pool, err := checkpoint.OpenPool(t.Context(), g.store, g.point())
		must(t, err)
		var moved atomic.Int64
		tree, err := g.snapshot(0).Upload(blob.WithProgress(t.Context(), &moved), pool)
		if err != nil || moved.Load() != 0 || len(tree.Files) != 2 {
			t.Errorf("resume=%t: moved %d bytes for %v: %v", resume, moved.Load(), tree.Files, err)
		}
	}
}

func TestUpload_ReplacesLostContent(t *testing.T) {
	g := newGang(t, withLayout(gang.LayoutMerged), 1, 1)
	g.save(0, "best")
	keys, err := g.store.Keys(t.Context(), "checkpoints/sea-1/files/")
	must(t, errors.Join(err, g.store.Remove(t.Context(), keys...)))
	g.save(0, "last")
	must(t, g.start(1, 1))
	g.requireFiles(0, "best last")
}

func TestScan_FindsAWriteThatPreservesSizeAndTime(t *testing.T) {
	g := newGang(t, withLayout(gang.LayoutMerged), 1, 1)
	name := g.path(0, "state")
	at := time.Unix(1, 0)
	for _, content := range []string{"old", "new"} {
		must(t, os.WriteFile(name, []byte(content), 0o644))
		for began := time.Now(); time.Since(began) < 20*time.Millisecond; { // file times have the resolution of a timer tick
			must(t, os.Chtimes(name, at, at))
		}
		g.save(0)
	}
	must(t, g.start(1, 1))
	if g.read(0, "state") != "new" {
		t.Error("restored the old content")
	}
}

func TestScan_RejectsWhatCannotBeSaved(t *testing.T) {
	g := newGang(t, withLayout(gang.LayoutMerged), 1, 1)
	g.write(0, "\xff")
	if _, err := g.dirs[0].Scan(g.now); err == nil || !strings.Contains(err.Error(), "UTF-8") {
		t.Errorf("invalid name: %v", err)
	}
	g.remove(0, "\xff")
	for i := range checkpoint.MaxEntries + 2 {
		first := g.path(0, fmt.Sprint(i-i%1000)) // links are cheaper than files
		if i%1000 == 0 {
			must(t, os.WriteFile(first, nil, 0o644))
		} else {
			must(t, os.Link(first, g.path(0, fmt.Sprint(i))))
		}
	}
	if _, err := g.dirs[0].Scan(g.now); err == nil || !strings.Contains(err.Error(), "delete old checkpoints") {
		t.Errorf("too many files: %v", err)
	}
}

func TestCheckSpace_NamesTheShortfall(t *testing.T) {
	parent := newGang(t, gang.CheckpointOptions{}, 1, 1).dirs[0].Parent
	if err := CheckSpace(parent, []checkpoint.File{{Content: checkpoint.Content{Bytes: 1 << 60}}}); !errors.Is(err, ErrDiskFull) {
		t.Errorf("got %v, want ErrDiskFull", err)
	}
}

func TestWarning_LinkToTheOutside(t *testing.T) {
	g := newGang(t, gang.CheckpointOptions{}, 1, 1)
	for target, warns := range map[string]bool{"c-1": false, g.path(0, "c-1"): false, "../c-1": true, "/scratch/c-1": true} {
		must(t, os.Symlink(target, g.path(0, "latest")))
		g.settle()
		if strings.Contains(g.dirs[0].Warning(), target) != warns {
			t.Errorf("link to %s: %q", target, g.dirs[0].Warning())
		}
		g.remove(0, "latest")
	}
}

func TestKeepNewest_KeepsTheTargetsOfLinks(t *testing.T) {
	for target, want := range map[string]string{"step-1": "best step-1/a step-1/b step-3/a", "step-1/b": "best step-1/b step-3/a"} {
		g := newGang(t, gang.CheckpointOptions{Keep: gang.KeepNewest}, 1, 1)
		g.write(0, "step-1/a step-1/b")
		must(t, os.Symlink(g.path(0, target), g.path(0, "best")))
		for _, name := range []string{"step-2/a", "step-3/a"} {
			g.save(1, name)
			must(t, g.start(1, 1))
		}
		g.requireFiles(0, want)
		if g.warning != "" {
			t.Errorf("link to %s: %s", target, g.warning)
		}
	}
}

package savedir

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// node is a member with real directories. Lists of files are separated by spaces.
type node struct {
	*testing.T
	root   *os.Root
	dirs   []*Dir
	writes int
}

func member(first, ranks, world int) Member {
	return Member{First: first, Ranks: ranks, World: world, Settings: taskconfig.DefaultCheckpoint()}
}

func savedFiles(byRank []string) (files []checkpoint.File) {
	for rank, names := range byRank {
		for name := range strings.FieldsSeq(names) {
			files = append(files, checkpoint.File{Rank: rank, Path: name})
		}
	}
	return files
}

func newNode(t *testing.T, m Member, saved ...string) (*node, Plan) {
	root, err := os.OpenRoot(t.TempDir())
	must(t, err)
	t.Cleanup(func() { root.Close() })
	n := &node{T: t, root: root}
	plan, err := m.Plan(savedFiles(saved), len(saved))
	must(t, err)
	for _, f := range plan.Downloads {
		n.write(".", f.Path)
	}
	n.dirs, err = m.Open(root, root.Name(), plan)
	must(t, err)
	return n, plan
}

// write overwrites files in place, each time with another size.
func (n *node) write(dir, names string) {
	for name := range strings.FieldsSeq(names) {
		n.writes++
		must(n.T, n.root.MkdirAll(path.Join(dir, path.Dir(name)), 0o755))
		must(n.T, n.root.WriteFile(path.Join(dir, name), make([]byte, n.writes), 0o644))
	}
}

// save has so many workers of the first rank answer a signal.
func (n *node) save(workers int, names string) *Dir {
	d := n.dirs[0]
	must(n.T, d.Scan(n.root, time.Time{}))
	d.Request(workers)
	n.write(Name(d.rank), names)
	must(n.T, d.Scan(n.root, time.Time{}))
	return d
}

func (n *node) snapshot(d *Dir) *Snapshot {
	s, err := d.Snapshot(n.root)
	must(n.T, err)
	return s
}

func TestFilesOfACheckpoint(t *testing.T) {
	for name, c := range map[string]struct{ before, written, want string }{
		"single file":       {"old", "state .new x.tmp train.log", "state"},
		"newest directory":  {"config step-9/a step-9/b", "step-10/a step-10/.done", "config step-10/.done step-10/a"},
		"nested series":     {"run/e1.ckpt run/best.ckpt", "run/e2.ckpt", "run/best.ckpt run/e2.ckpt"},
		"unchanged sibling": {"m/part0 m/part1", "m/part1", "m/part0 m/part1"},
		"flat distributed":  {"", "__0_0.distcp .metadata next.partial/a", ".metadata __0_0.distcp"},
	} {
		n, _ := newNode(t, member(0, 1, 1))
		n.write(Name(0), c.before)
		if got := strings.Join(n.snapshot(n.save(1, c.written)).Files, " "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestWhenASaveIsComplete(t *testing.T) {
	const first = "-"
	for name, c := range map[string]struct {
		previous, written string
		workers           int
		waits             bool
		linger            time.Duration
	}{
		"first save":              {first, "state", 1, false, lingerFirstSave},
		"perhaps a slow rank":     {first, "", 1, false, lingerMissingFiles},
		"perhaps a slow worker":   {first, "state0", 2, false, lingerMissingFiles},
		"rank that never writes":  {"", "", 1, false, 0},
		"same files as before":    {"s1/model s1/optim", "s2/model s2/optim", 1, false, 0},
		"fewer files than before": {"s1/model s1/optim", "s2/model", 1, false, lingerMissingFiles},
		"slow rank":               {"state", "state.tmp", 1, true, 0},
		"slow worker":             {"state0 state1", "state0", 2, true, 0},
		"metadata is missing":     {first, "s/__0_0.distcp s/.metadata.tmp", 1, true, 0},
	} {
		n, _ := newNode(t, member(0, 1, 2))
		if c.previous != first {
			n.snapshot(n.save(c.workers, c.previous))
		}
		if s := n.save(c.workers, c.written).Status(false); (s.Waiting != "") != c.waits || !c.waits && s.Linger != c.linger*time.Second {
			t.Errorf("%s: got %+v", name, s)
		}
	}
}

func TestBusyUntilQuietAndClosed(t *testing.T) {
	n, _ := newNode(t, member(0, 1, 1))
	d := n.save(1, "state")
	busy := func(after time.Duration, open bool) bool {
		return d.Busy(time.Time{}.Add(after), func(string) bool { return open }) != ""
	}
	if recent, open, done := busy(time.Second/2, false), busy(time.Hour, true), busy(time.Second, false); !recent || !open || done {
		t.Errorf("busy: recent %t, open %t, done %t", recent, open, done)
	}
}

func TestChangesDuringTheUpload(t *testing.T) {
	for written, want := range map[string]error{"s2/model": nil, "s1/model": ErrChanged, "s1/optim": ErrChanged} {
		n, _ := newNode(t, member(0, 1, 1))
		s := n.snapshot(n.save(1, "s1/model"))
		n.write(Name(0), written)
		must(t, n.root.Remove(Name(0)+"/s1/model"))
		if err := s.Verify(n.root); !errors.Is(err, want) {
			t.Errorf("after writing %s: got %v, want %v", written, err, want)
		}
	}
}

func TestRestoreOnTheSecondNode(t *testing.T) {
	for name, c := range map[string]struct {
		saved     []string
		layout    taskconfig.Layout
		downloads int
		lastRank  string
	}{
		"file per rank":      {[]string{"a", "b", "c", "d"}, "auto", 2, "d"},
		"rank 0 only":        {[]string{"m", "", "", ""}, "auto", 1, "m"},
		"model and RNG":      {[]string{"m rng0", "rng1", "rng2", "rng3"}, "auto", 3, "m rng3"},
		"distributed, grown": {[]string{".metadata 0.distcp", "1.distcp"}, "auto", 3, ".metadata 0.distcp 1.distcp"},
		"shared":             {[]string{"a", "b"}, "shared", 2, "a b"},
		"per_rank":           {[]string{"m s", "s", "s", "s"}, "per_rank", 2, "s"},
	} {
		m := member(2, 2, 4)
		m.Settings.Layout = c.layout
		n, plan := newNode(t, m, c.saved...)
		names, err := fs.Glob(n.root.FS(), "rank-3/*")
		must(t, err)
		if got := strings.ReplaceAll(strings.Join(names, " "), "rank-3/", ""); got != c.lastRank || len(plan.Downloads) != c.downloads {
			t.Errorf("%s: rank 3 has %q after downloading %v", name, got, plan.Downloads)
		}
	}
}

func TestPerRankFilesNeedTheSameWorld(t *testing.T) {
	if _, err := member(0, 2, 4).Plan(savedFiles([]string{"s0", "s1"}), 2); !errors.Is(err, checkpoint.ErrUnusable) {
		t.Errorf("got %v", err)
	}
}

// A restored copy that was saved again would shadow the owner's newer file.
func TestOnlyTheOwnerSavesARestoredFile(t *testing.T) {
	first, _ := newNode(t, member(0, 2, 4), "model", "", "", "")
	second, _ := newNode(t, member(2, 2, 4), "model", "", "", "")
	first.save(1, "model")
	for _, n := range []*node{first, second} {
		for _, d := range n.dirs {
			must(t, d.Scan(n.root, time.Time{}))
			if files := n.snapshot(d).Files; (len(files) > 0) != (d.rank == 0) {
				t.Errorf("rank %d saves %v", d.rank, files)
			}
		}
	}
}

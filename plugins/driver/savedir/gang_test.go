package savedir

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/process"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// testGang is a gang with real checkpoint directories on several members, a blob store and a fake clock. Its methods
// take lists of files as strings, separated by spaces.
type testGang struct {
	testing.TB
	settings taskconfig.Checkpoint
	store    *blob.Store
	now      time.Time
	writes   int
	// largeFiles restores every file as if it exceeded privateCopyBytes.
	largeFiles bool
	preferOwn  bool
	warning    string // the last member's warning

	attempt, step, world int
	dirs                 map[int]*Dir // keyed by the first rank that uses the directory
	nodes                []*Node
	downloads            int // the number of contents that the last member downloaded
	newest               checkpoint.Manifest
}

func newGang(t testing.TB, options gang.CheckpointOptions, members, ranks int) *testGang {
	store, err := blob.Open(t.Context(), "file://"+t.TempDir())
	must(t, err)
	g := &testGang{TB: t, settings: taskconfig.DefaultCheckpoint().With(options), store: store, now: time.Unix(1e9, 0)}
	must(t, g.start(members, ranks))
	return g
}

func withLayout(l gang.CheckpointLayout) gang.CheckpointOptions {
	return gang.CheckpointOptions{Layout: string(l)}
}

// start begins an attempt in new directories, from the newest checkpoint.
func (g *testGang) start(members, ranks int) error {
	trees, err := g.newest.Trees(g.Context(), g.store)
	must(g, err)
	g.attempt++
	g.world = members * ranks
	g.dirs = make(map[int]*Dir)
	for i := range members {
		m := Member{First: i * ranks, Ranks: ranks, World: g.world, Settings: g.settings, PreferOwn: g.preferOwn, MaybeIndependent: g.preferOwn}
		plan := Plan{}
		if len(trees) > 0 {
			plan, err = m.Plan(trees, g.now)
			if err != nil {
				return err
			}
			g.warning = plan.Warning
			if g.largeFiles {
				plan.Downloads = nil
				plan.chooseSources(m.Dirs(), 0)
			}
		}
		root, err := os.OpenRoot(g.TempDir())
		must(g, err)
		g.Cleanup(func() { root.Close() })
		must(g, g.newest.Download(g.Context(), g.store, plan.Downloads, root))
		contents := make(map[checkpoint.Content]bool) // each content is downloaded only once
		for _, f := range plan.Downloads {
			contents[f.Content] = true
		}
		must(g, m.Restore(root, plan, func(string) error { return nil }))
		node := &Node{Member: m, Started: g.now}
		g.downloads = len(contents)
		g.nodes = append(g.nodes[:i], node)
		for _, rank := range m.Dirs() {
			parent, err := root.OpenRoot(ParentName(rank))
			must(g, err)
			g.Cleanup(func() { parent.Close() })
			g.dirs[rank], err = m.Track(rank, parent.FS(), plan, true)
			must(g, err)
			g.dirs[rank].Parent = parent
			g.dirs[rank].Path = filepath.Join(parent.Name(), Base)
			node.Dirs = append(node.Dirs, g.dirs[rank])
		}
	}
	return nil
}

func (g *testGang) path(rank int, name string) string { return filepath.Join(g.dirs[rank].Path, name) }

// write overwrites files in place, each time with another size. A name that ends in / is a directory.
func (g *testGang) write(rank int, names string) {
	for name := range strings.FieldsSeq(names) {
		g.writes++
		must(g, os.MkdirAll(g.path(rank, path.Dir(name)), 0o755))
		if !strings.HasSuffix(name, "/") {
			must(g, os.WriteFile(g.path(rank, name), []byte(strings.Repeat(fmt.Sprint(rank), g.writes)), 0o644))
		}
	}
}

func (g *testGang) remove(rank int, name string) { must(g, os.RemoveAll(g.path(rank, name))) }

// settle scans until all changes have settled.
func (g *testGang) settle() {
	for range 2 {
		g.now = g.now.Add(g.settings.Settle)
		for _, n := range g.nodes {
			_, err := n.Scan(g.now, noneOpen)
			must(g, err)
		}
	}
}

// begin starts a save, and signals the given number of workers in each directory.
func (g *testGang) begin(workers int) {
	g.step++
	g.settle()
	for _, n := range g.nodes {
		n.Begin(g.newest.Step)
		if workers > 0 {
			n.MarkRequested(g.now, func(*Dir) int { return workers })
		}
	}
}

// save runs a whole save, in which rank i writes files[i].
func (g *testGang) save(workers int, files ...string) {
	g.begin(workers)
	for rank, names := range files {
		g.write(rank, names)
	}
	g.commit()
}

func (g *testGang) point() checkpoint.Point {
	return checkpoint.Point{Gang: "sea-1", Attempt: g.attempt, Step: g.step}
}

func (g *testGang) snapshot(rank int) *Snapshot {
	s, err := g.dirs[rank].Snapshot(g.step)
	must(g, err)
	g.Cleanup(s.Close)
	return s
}

func (g *testGang) upload(s *Snapshot) (checkpoint.Tree, error) {
	pool, err := checkpoint.OpenPool(g.Context(), g.store, g.point())
	must(g, err)
	defer s.Close()
	return s.Upload(g.Context(), pool)
}

func (g *testGang) commit() {
	g.Helper()
	g.settle()
	must(g, g.checkShared())
	m := checkpoint.Manifest{Gang: "sea-1", Saved: gang.Saved{Attempt: g.attempt, Step: g.step}}
	for rank := range g.world {
		var tree checkpoint.Tree
		var err error
		if g.dirs[rank] != nil {
			tree, err = g.upload(g.snapshot(rank))
			must(g, err)
		}
		shard, err := checkpoint.PutTree(g.Context(), g.store, g.point(), rank, tree)
		must(g, err)
		m.Shards = append(m.Shards, shard)
	}
	must(g, checkpoint.Commit(g.Context(), g.store, m))
	must(g, checkpoint.Prune(g.Context(), g.store, m.Point(), g.newest.Point()))
	g.newest = m
}

// files lists the files, links and empty directories that a rank sees.
func (g *testGang) files(rank int) string {
	var names []string
	root := os.DirFS(g.dirs[rank].Path)
	must(g, fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if !entry.IsDir() {
			names = append(names, name)
		} else if children, _ := fs.ReadDir(root, name); len(children) == 0 {
			names = append(names, name+"/")
		}
		return nil
	}))
	return strings.Join(names, " ")
}

func (g *testGang) requireFiles(rank int, want string) {
	g.Helper()
	if got := g.files(rank); got != want {
		g.Errorf("attempt %d: rank %d has %q, want %q", g.attempt, rank, got, want)
	}
}

func (g *testGang) read(rank int, name string) string {
	content, err := os.ReadFile(g.path(rank, name))
	must(g, err)
	return string(content)
}

func noneOpen(process.FileID) bool { return false }

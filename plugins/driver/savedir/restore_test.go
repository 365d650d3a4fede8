package savedir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// describe lists a directory's entries with every attribute that a restore must preserve.
func describe(t *testing.T, dir string) string {
	var lines []string
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		info, err := entry.Info()
		must(t, err)
		content, _ := os.ReadFile(path.Join(dir, name))
		v := versionOf(info)
		lines = append(lines, fmt.Sprint(name, " ", v.mode, " ", v.modified, " ", v.links, " ", string(content)))
		return nil
	}))
	return strings.Join(lines, "\n")
}

func writeVariedTree(g *testGang) {
	g.write(0, "c-1/model c-1/deep/run.sh empty/ .config")
	old := time.Unix(1234567890, 123456789)
	must(g, errors.Join(os.Chmod(g.path(0, "c-1/deep/run.sh"), 0o750), os.Chmod(g.path(0, "c-1/deep"), 0o700),
		os.Chtimes(g.path(0, "c-1/model"), old, old), os.Link(g.path(0, "c-1/model"), g.path(0, "best")),
		os.Symlink("c-1/model", g.path(0, "last")), os.Symlink("missing", g.path(0, "dangling"))))
}

func TestRestore_PreservesAttributesOnEveryNode(t *testing.T) {
	g := newGang(t, withLayout(gang.LayoutMerged), 2, 2)
	writeVariedTree(g)
	must(t, os.Symlink(g.path(0, "best"), g.path(0, "c-1/absolute")))
	want := describe(t, g.dirs[0].Path)
	for _, members := range []int{2, 3, 1, 2} {
		g.save(0)
		must(t, g.start(members, 2))
		for rank, d := range g.dirs {
			if got := describe(t, d.Path); got != want {
				t.Fatalf("attempt %d, rank %d has\n%s\nwant\n%s", g.attempt, rank, got, want)
			}
		}
	}
}

func TestCopy_PreservesAttributes(t *testing.T) {
	g := newGang(t, withLayout(gang.LayoutMerged), 1, 1)
	writeVariedTree(g)
	root, err := os.OpenRoot(t.TempDir())
	must(t, err)
	defer root.Close()
	m := Member{Ranks: 8, World: 16, Settings: g.settings}
	plan, err := m.Copy(t.Context(), g.dirs[0].Parent, root)
	must(t, errors.Join(err, m.Restore(root, plan, func(string) error { return nil })))
	if got, want := describe(t, path.Join(root.Name(), pathOf(0, "."))), describe(t, g.dirs[0].Path); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// With Hugging Face's Trainer, rank 0 deletes old directories to which the other nodes have added files.
func TestMerge_DeletionsApplyToAllNodes(t *testing.T) {
	g := newGang(t, withLayout(gang.LayoutMerged), 2, 1)
	g.save(0, "c-1/model c-1/rng0", "c-1/rng1")
	g.write(0, "c-2/model c-2/rng0")
	g.write(1, "c-2/rng1")
	g.settle()
	g.remove(0, "c-2")
	g.save(0, "c-3/model c-3/rng0", "c-3/rng1")
	must(t, g.start(2, 1))
	g.requireFiles(1, "c-1/model c-1/rng0 c-1/rng1 c-3/model c-3/rng0 c-3/rng1")

	g.remove(0, "c-3")
	g.remove(1, "c-1/model")
	g.save(0, "c-4/model", "c-4/rng1")
	must(t, g.start(2, 1))
	g.requireFiles(0, "c-1/rng0 c-1/rng1 c-4/model c-4/rng1")
}

func TestApplyRemovals_FreesTheOtherNodes(t *testing.T) {
	g := newGang(t, withLayout(gang.LayoutMerged), 2, 1)
	g.save(0, "c-1/shard0 work/", "c-1/shard1 work/old")
	g.remove(0, "c-1")
	g.remove(0, "work")
	g.save(0, "c-2/shard0", "c-2/shard1")
	trees, err := g.newest.Trees(t.Context(), g.store)
	must(t, err)
	g.write(1, "work/new")
	g.settle()
	g.dirs[1].ApplyRemovals(trees[0].Removed)
	g.requireFiles(1, "c-2/shard1 work/new")
}

func TestPlan_HiddenFilesDoNotPreventAResize(t *testing.T) {
	g := newGang(t, gang.CheckpointOptions{}, 2, 1)
	g.save(1, "s/0.distcp s/.metadata .heartbeat", "s/1.distcp .heartbeat")
	must(t, g.start(2, 2))
	g.requireFiles(3, "s/.metadata s/0.distcp s/1.distcp")
}

func TestMerge_LaterWritesWin(t *testing.T) {
	g := newGang(t, withLayout(gang.LayoutMerged), 2, 1)
	g.save(0, "best work/a")
	g.remove(0, "work")
	g.settle()
	g.save(0, "", "work/b")
	must(t, g.start(2, 1))
	g.now = g.now.Add(-time.Hour) // the new nodes' clocks are behind
	g.save(0, "", "best")
	must(t, g.start(2, 1))
	g.requireFiles(0, "best work/b")
	if g.read(0, "best") != g.read(1, "best") || g.read(0, "best")[0] != '1' {
		t.Errorf("the ranks have %q and %q in best, want rank 1's version in both", g.read(0, "best"), g.read(1, "best"))
	}
}

func TestPlan_DirectoryForEachRank(t *testing.T) {
	for name, c := range map[string]struct {
		saved     []string
		layout    gang.CheckpointLayout
		downloads int
		lastRank  string
	}{
		"file per rank":      {[]string{"a", "b", "c", "d"}, "auto", 2, "d"},
		"directory per rank": {[]string{"r0/s", "r1/s", "r2/s", "r3/s"}, "auto", 2, "r3/s"},
		"rank 0 only":        {[]string{"m train.log", "", "", ""}, "auto", 1, "m"},
		"model and RNG":      {[]string{"m rng0", "rng1", "rng2", "rng3"}, "auto", 3, "m rng3"},
		"distributed, grown": {[]string{".metadata 0.distcp", "1.distcp"}, "auto", 3, ".metadata 0.distcp 1.distcp"},
		"shared":             {[]string{"a", "b"}, "shared", 2, "a b"},
		"per_rank":           {[]string{"m s", "s", "s", "s"}, "per_rank", 2, "s"},
	} {
		g := newGang(t, withLayout(c.layout), len(c.saved), 1)
		g.save(1, c.saved...)
		must(t, g.start(2, 2))
		if got := g.files(3); got != c.lastRank || g.downloads != c.downloads {
			t.Errorf("%s: rank 3 has %q after %d downloads", name, got, g.downloads)
		}
	}
}

func TestPlan_SameNameOnEveryRank(t *testing.T) {
	for _, l := range []gang.CheckpointLayout{gang.LayoutAuto, gang.LayoutShared, gang.LayoutPerRank} {
		g := newGang(t, withLayout(l), 2, 2)
		g.save(1, "state", "state", "state", "state")
		must(t, g.start(2, 2))
		for rank := range 4 {
			if got := g.read(rank, "state"); got[:1] != fmt.Sprint(rank) {
				t.Errorf("%s: rank %d has %q", l, rank, got)
			}
		}
	}
}

func TestPlan_PerRankFilesNeedTheSameWorld(t *testing.T) {
	g := newGang(t, gang.CheckpointOptions{}, 2, 1)
	g.save(1, "s0", "s1")
	if err := g.start(2, 2); !errors.Is(err, checkpoint.ErrUnusable) {
		t.Errorf("got %v, want ErrUnusable", err)
	}
}

// A restored copy that was saved again would shadow the owner's newer file, or revive a deleted one.
func TestTrack_OnlyTheOwnerSavesARestoredFile(t *testing.T) {
	g := newGang(t, gang.CheckpointOptions{}, 2, 2)
	g.save(1, "model c-1/model")
	must(t, g.start(2, 2))
	g.remove(0, "c-1")
	g.remove(3, "model")
	g.save(1, "model")
	want := g.read(0, "model")
	must(t, g.start(2, 2))
	for rank := range 4 {
		g.requireFiles(rank, "model")
		if g.read(rank, "model") != want {
			t.Errorf("rank %d has an old model", rank)
		}
	}
}

func TestRestore_FormatOfRelease2957c51d(t *testing.T) {
	g := newGang(t, gang.CheckpointOptions{}, 2, 1)
	g.newest = checkpoint.Manifest{Gang: "sea-1", Saved: gang.Saved{Attempt: 1, Step: 1}}
	put := func(content, extension string) checkpoint.Shard {
		a, err := g.store.PutContent(t.Context(), "checkpoints/sea-1/0001-000001/", strings.NewReader(content), extension, "")
		must(t, err)
		return checkpoint.Shard{Key: a.Key, SHA256: a.SHA256, Bytes: a.Bytes}
	}
	var entries []string
	for name, content := range map[string]string{"run/last.ckpt": "old", "run/last-v1.ckpt": "new", ".gangd-links.json": `{"latest":"run"}`} {
		entries = append(entries, fmt.Sprintf(`{"path":%q,"sha256":%q,"bytes":%d}`, name, put(content, ".state").SHA256, len(content)))
	}
	g.newest.Shards = []checkpoint.Shard{put("["+strings.Join(entries, ",")+"]", ".files"), put("[]", ".files")}
	g.newest.Shards[1].Rank = 1
	g.step = 1
	must(t, checkpoint.Commit(t.Context(), g.store, g.newest))
	for range 3 { // by the last round, the checkpoint in the old format has been pruned
		must(t, g.start(2, 1))
		for rank := range 2 {
			older, errOlder := os.Stat(g.path(rank, "latest/last.ckpt"))
			newer, errNewer := os.Stat(g.path(rank, "latest/last-v1.ckpt"))
			must(t, errors.Join(errOlder, errNewer))
			if !newer.ModTime().After(older.ModTime()) {
				t.Errorf("rank %d: the newer file does not have the later modification time", rank)
			}
			g.requireFiles(rank, "latest run/last-v1.ckpt run/last.ckpt")
		}
		g.save(0)
	}
}

func TestRestore_FormatOfRelease6e0c557(t *testing.T) {
	g := newGang(t, gang.CheckpointOptions{}, 1, 2)
	g.newest = checkpoint.Manifest{Gang: "sea-1", Saved: gang.Saved{Attempt: 1, Step: 1}}
	for rank, name := range []string{"tree", "other"} {
		shard, err := checkpoint.Put(t.Context(), g.store, g.newest.Point(), rank, strings.NewReader(name))
		must(t, err)
		shard.Name = name
		g.newest.Shards = append(g.newest.Shards, shard)
	}
	must(t, g.start(1, 2))
	g.requireFiles(0, "tree")
	g.requireFiles(1, "other")
}

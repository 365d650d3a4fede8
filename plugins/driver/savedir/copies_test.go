package savedir

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

func TestRestore_RanksDoNotOverwriteEachOther(t *testing.T) {
	g := newGang(t, gang.CheckpointOptions{}, 2, 3)
	g.save(0, "state")
	must(t, g.start(2, 3))
	g.save(0, "state", "state", "state", "state", "state", "state")
	must(t, g.start(2, 3))
	for rank := range 6 {
		if got := g.read(rank, "state"); got[:1] != fmt.Sprint(rank) {
			t.Errorf("rank %d has %q", rank, got)
		}
	}
}

func TestRestore_CopiesKeepAttributesAndLinks(t *testing.T) {
	g := newGang(t, withLayout(gang.LayoutShared), 1, 3)
	writeVariedTree(g)
	g.remove(0, "empty")
	want := describe(t, g.dirs[0].Path)
	g.save(0)
	must(t, g.start(2, 3))
	for rank, d := range g.dirs {
		if got := describe(t, d.Path); got != want {
			t.Errorf("rank %d has\n%s\nwant\n%s", rank, got, want)
		}
	}
}

// Some ranks rewrite a large restored file. Either each rank later restores what it wrote, or the save is refused.
func TestRestore_LargeFilesAreNeverMixed(t *testing.T) {
	const world, firstRanks = 6, 0b001001
	for _, writers := range []int{0b000001, firstRanks, 0b000010, 0b000011, 0b110000, 0b111111} {
		for _, rename := range []bool{false, true} {
			t.Run(fmt.Sprintf("%06b rename=%v", writers, rename), func(t *testing.T) {
				g := newGang(t, withLayout(gang.LayoutShared), 2, 3)
				g.largeFiles = true
				g.save(0, "state")
				must(t, g.start(2, 3))
				g.begin(0)
				want := make(map[int]string)
				for rank := range world {
					if writers>>rank&1 == 0 {
						continue
					}
					if rename {
						g.write(rank, "state.tmp")
						must(t, os.Rename(g.path(rank, "state.tmp"), g.path(rank, "state")))
					} else {
						g.write(rank, "state")
					}
					want[rank] = g.read(rank, "state")
				}
				if !rename && writers&^firstRanks != 0 {
					g.settle()
					if !errors.Is(g.checkShared(), errSharedChanged) {
						t.Error("the save was accepted, want errSharedChanged")
					}
					return
				}
				g.commit()
				must(t, g.start(2, 3))
				for rank, content := range want {
					if got := g.read(rank, "state"); got != content {
						t.Errorf("rank %d has %q, want %q", rank, got, content)
					}
				}
			})
		}
	}
}

func (g *testGang) checkShared() (err error) {
	for _, n := range g.nodes {
		err = errors.Join(err, n.CheckShared())
	}
	return err
}

// Every rank executes each word of the script: a write (NAME), a deletion (-NAME) or a rename (OLD@NEW). A comma
// triggers a scan.
func TestCheckShared_FollowsTheFile(t *testing.T) {
	for script, want := range map[string]error{
		"state@next , next":               errSharedChanged,
		"state state@next":                errSharedChanged,
		"state@s.tmp , s.tmp s.tmp@state": errSharedChanged,
		"state@prev state":                nil,
		"-state state":                    nil, // may reuse the inode number
	} {
		g := newGang(t, gang.CheckpointOptions{}, 1, 3)
		g.largeFiles = true
		g.save(0, "state")
		must(t, g.start(1, 3))
		g.runScript("")
		for word := range strings.FieldsSeq(script + " ,") {
			for rank := range 3 {
				switch from, to, rename := strings.Cut(word, "@"); {
				case rename:
					must(t, os.Rename(g.path(rank, from), g.path(rank, to)))
				case word == ",":
					g.settle()
				case word[0] == '-':
					g.remove(rank, word[1:])
				default:
					g.write(rank, word)
				}
			}
		}
		if err := g.checkShared(); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", script, err, want)
		}
	}
}

func TestTrack_NewPermissionsDoNotMakeACopyAShard(t *testing.T) {
	g := newGang(t, gang.CheckpointOptions{}, 2, 2)
	g.save(0, "state")
	must(t, g.start(2, 2))
	for rank := range 4 {
		must(t, os.Chmod(g.path(rank, "state"), 0o600))
	}
	g.save(0, "state")
	want := g.read(0, "state")
	must(t, g.start(2, 2))
	for rank := range 4 {
		if got := g.read(rank, "state"); got != want {
			t.Errorf("rank %d has %q, want %q", rank, got, want)
		}
	}
}

func TestPlan_LargeShardsAreNotCopiedForEveryRank(t *testing.T) {
	g := newGang(t, gang.CheckpointOptions{}, 1, 1)
	trees := make([]checkpoint.Tree, 64)
	for rank := range trees {
		trees[rank].Files = []checkpoint.File{{Rank: rank, Path: fmt.Sprint(rank, ".distcp"), Seen: 1, Content: checkpoint.Content{Bytes: 3 << 30}}}
	}
	plan, err := Member{First: 8, Ranks: 8, World: 64, Settings: g.settings}.Plan(trees, g.now)
	must(t, err)
	if len(plan.Downloads) != 64+8+1 { // copies of the node's own shards, and of rank 0's
		t.Errorf("got %d downloads, want 73", len(plan.Downloads))
	}
}

func TestTrack_ARewrittenCopyOfAMarkerCounts(t *testing.T) {
	g := newGang(t, gang.CheckpointOptions{Marker: "done"}, 1, 2)
	for rank := range 2 {
		g.begin(0)
		g.runScript("; state")
		must(t, os.WriteFile(g.path(rank, "done"), nil, 0o644))
		g.settle()
		if !g.dirs[rank].Written() {
			t.Errorf("the marker of rank %d was ignored", rank)
		}
		g.commit()
		must(t, g.start(1, 2))
	}
}

func TestTrack_ATouchedCopyDoesNotReplaceTheNewSave(t *testing.T) {
	for _, layout := range []string{"auto", "shared", "merged"} {
		for ranks := 1; ranks <= 2; ranks++ {
			g := newGang(t, gang.CheckpointOptions{Marker: "done", Layout: layout}, 2, ranks)
			g.save(0, "state")
			must(t, g.start(2, ranks))
			g.begin(0)
			g.runScript("; state ,")
			for rank := range g.dirs {
				must(t, os.Chtimes(g.path(rank, "state"), time.Time{}, time.Now().Add(time.Hour)))
			}
			g.runScript(", done")
			want := g.read(0, "state")
			g.commit()
			must(t, g.start(2, ranks))
			for rank := range g.dirs {
				if got := g.read(rank, "state"); got != want {
					t.Errorf("%s, %d ranks per node: rank %d has %q, want %q", layout, ranks, rank, got, want)
				}
			}
		}
	}
}

func TestUpload_RankOwnsACopyThatItChanges(t *testing.T) {
	g := newGang(t, gang.CheckpointOptions{Layout: "shared"}, 2, 2)
	g.runScript("state > ;")
	restored := g.read(2, "state")
	for _, content := range []string{strings.Repeat("x", len(restored)), restored} {
		must(t, os.WriteFile(g.path(2, "state"), []byte(content), 0o644))
		g.runScript("state | ;")
	}
	must(t, g.start(2, 2))
	if got := g.read(2, "state"); got != restored {
		t.Errorf("rank 2 has %q, want %q", got, restored)
	}
}

package checkpoints

import (
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/store/delivery/deliverytest"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

const finishingID = gang.ID("train-00000000")

// finishingGang is a test gang that stores a final checkpoint in a real blob store. Each member has one rank.
type finishingGang struct {
	t        *testing.T
	storeDir string
	store    *blob.Store
	members  []*Uploader
}

func newFinishingGang(t *testing.T, members int, options gang.CheckpointOptions) *finishingGang {
	g := &finishingGang{t: t, storeDir: t.TempDir()}
	var err error
	g.store, err = blob.Open(t.Context(), "file://"+g.storeDir)
	g.must(err)
	t.Cleanup(func() { g.store.Close() })
	for i := range uint32(members) {
		u := &Uploader{
			Lane: lane.Config{TaskDir: t.TempDir(), GPUs: make([]lane.GPU, 1)}, Log: hclog.NewNullLogger(),
			Post: func(machine.Event) {}, Processes: func() []int { return nil },
		}
		run := &linkpb.Run{
			Gang: string(finishingID), Attempt: 1, Member: i, FirstRank: i, World: uint32(members),
			BlobUrl: "file://" + g.storeDir, CheckpointOptions: gang.Encode(options), KeepFinalCheckpoint: true,
		}
		dirs, err := u.OpenDirs(t.Context(), taskdir.Dir{Path: u.Lane.TaskDir}, run, Restored{})
		g.must(err)
		dirs.stopWatching() // the test decides when directories are scanned
		t.Cleanup(u.CloseDirs)
		g.members = append(g.members, u)
	}
	return g
}

func (g *finishingGang) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

// run runs a script in a member's checkpoint directory.
func (g *finishingGang) run(member int, script string) {
	base, parent := g.members[member].dirs.Load().member.parent(member)
	program := exec.Command("sh", "-ec", script)
	program.Dir = filepath.Join(base, parent, savedir.Base)
	g.must(program.Run())
}

// upload stores the shards of a periodic checkpoint, and returns a function that commits it as member 0 does.
func (g *finishingGang) upload(step int) (commit func()) {
	ctx := g.t.Context()
	m := checkpoint.Manifest{Gang: finishingID, Saved: gang.Saved{Attempt: 1, Step: step}}
	for _, u := range g.members {
		c := u.dirs.Load()
		dir := c.node.Dirs[0]
		_, err := dir.Scan(time.Now().Add(time.Duration(step) * time.Minute))
		g.must(err)
		snapshot, err := dir.Snapshot(step)
		g.must(err)
		pool, err := checkpoint.OpenPool(ctx, g.store, m.Point())
		g.must(err)
		shards, err := c.member.putShards(ctx, g.store, m.Point(), pool, map[int]*savedir.Snapshot{dir.Rank: snapshot})
		g.must(err)
		snapshot.Close()
		c.node.Begin(step)
		m.Shards = append(m.Shards, shards...)
	}
	return func() {
		g.must(checkpoint.Commit(ctx, g.store, m))
		g.must(checkpoint.Prune(ctx, g.store, m.Point()))
	}
}

// storeParts stores each member's part of the final checkpoint, and returns the members that had a part.
func (g *finishingGang) storeParts() (members []int) {
	for member, u := range g.members {
		g.must(u.MoveDirsToTaskDir())
		plan, err := u.PlanFinal()
		g.must(err)
		if plan == nil {
			continue
		}
		dir := u.dirs.Load().OutputDirs()[0]
		open := func(_ int, path string) (*os.File, error) { return os.Open(filepath.Join(dir.Base, dir.Name, path)) }
		var spooled checkpoint.PartPlan
		g.must(json.Unmarshal(gang.Encode(plan), &spooled))
		g.must(spooled.PutFinal(g.t.Context(), g.store, checkpoint.FinalPoint(finishingID, 1), member, open))
		members = append(members, member)
	}
	return members
}

// requireFinal commits the final checkpoint as the leader does, and checks the files that a download returns.
func (g *finishingGang) requireFinal(members []int, want map[string]string) {
	g.t.Helper()
	ctx := g.t.Context()
	final, err := checkpoint.CommitFinal(ctx, g.store, finishingID, gang.FinalCheckpoint{Attempt: 1}, members)
	g.must(err)
	g.must(checkpoint.PruneToFinal(ctx, g.store, finishingID, 1))
	reader := checkpoint.Reader{Store: g.store}
	record := &gang.Record{ID: finishingID, Final: final}
	files, _, err := reader.List(ctx, record)
	g.must(err)
	got := make(map[string]string)
	for _, f := range files {
		if f.Type != client.FileRegular {
			continue
		}
		body, _, err := reader.Open(ctx, record, f.Key)
		g.must(err)
		content, err := io.ReadAll(body)
		g.must(errors.Join(err, body.Close()))
		got[f.Path] = strings.TrimSpace(string(content))
	}
	if !maps.Equal(got, want) {
		g.t.Errorf("the final checkpoint has %v, want %v", got, want)
	}
}

// countContents returns the number of file contents in the blob store.
func (g *finishingGang) countContents() (count int) {
	keys, err := g.store.Keys(g.t.Context(), "checkpoints/")
	g.must(err)
	for _, key := range keys {
		if strings.HasSuffix(key, ".state") {
			count++
		}
	}
	return count
}

func TestStoreFinal_NeedsNoEarlierSaveOrMarker(t *testing.T) {
	g := newFinishingGang(t, 3, gang.CheckpointOptions{Marker: "done"})
	g.run(0, "echo a >model")
	g.run(2, "mkdir shards; echo b >shards/2")
	g.requireFinal(g.storeParts(), map[string]string{"model": "a", "shards/2": "b"})

	m, err := checkpoint.Load(t.Context(), g.store, checkpoint.FinalPoint(finishingID, 1).Key())
	g.must(err)
	if len(m.Shards) != 3 || m.Shards[1].Rank != 1 {
		t.Errorf("a resume needs a shard for each rank, in order; got %+v", m.Shards)
	}
}

func TestStoreFinal_StoresNothingForEmptyDirectories(t *testing.T) {
	g := newFinishingGang(t, 1, gang.CheckpointOptions{})
	g.run(0, "mkdir runs")
	if members := g.storeParts(); members != nil {
		t.Errorf("members %v stored a part", members)
	}
}

func TestStoreFinal_UploadsOnlyNewContents(t *testing.T) {
	g := newFinishingGang(t, 1, gang.CheckpointOptions{})
	g.run(0, "echo a >kept; echo b >last; echo c >deleted")
	g.upload(1)()
	g.run(0, "mv last model; cp kept copy; rm deleted; echo d >new")
	members := g.storeParts()
	if n := g.countContents(); n != 4 {
		t.Errorf("the store has %d contents, want a, b, c and d once each", n)
	}
	g.requireFinal(members, map[string]string{"kept": "a", "copy": "a", "model": "b", "new": "d"})
	if n := g.countContents(); n != 3 {
		t.Errorf("%d contents remain, want those of the final checkpoint", n)
	}
}

func TestStoreFinal_KeepsSupersededFilesDespiteALateCommit(t *testing.T) {
	g := newFinishingGang(t, 2, gang.CheckpointOptions{Keep: gang.KeepNewest})
	g.run(1, "echo a >step-1")
	g.upload(1)()
	g.run(1, "echo b >step-2")
	commit := g.upload(2)
	g.run(1, "echo c >step-3")
	members := g.storeParts()
	commit() // member 0 is still running, and its commit prunes the files that are not in step 2
	g.requireFinal(members, map[string]string{"step-1": "a", "step-2": "b", "step-3": "c"})
}

func TestStoreFinal_MergesDeletionsOfOtherMembers(t *testing.T) {
	g := newFinishingGang(t, 2, gang.CheckpointOptions{Layout: string(gang.LayoutMerged)})
	g.run(1, "mkdir old; echo a >old/1")
	g.run(0, "mkdir old; echo b >old/0")
	g.upload(1)()
	g.run(0, "echo c >model")
	_, err := g.members[0].dirs.Load().node.Dirs[0].Scan(time.Now().Add(time.Hour))
	g.must(err)
	g.run(0, "rm -r old")
	g.requireFinal(g.storeParts(), map[string]string{"model": "c"})
}

func TestStoreFinal_ReportsWhatItCannotKeep(t *testing.T) {
	g := newFinishingGang(t, 1, gang.CheckpointOptions{})
	g.run(0, `echo a >"$(printf 'model\377')"`)
	if plan, err := g.members[0].PlanFinal(); plan != nil || err == nil {
		t.Errorf("with a name that is not UTF-8: %v, %v", plan, err)
	}
}

// Member 1 has succeeded in an attempt that member 0 then failed.
func TestStoreFinal_UncommittedPartOutlastsLaterAttempts(t *testing.T) {
	g := newFinishingGang(t, 2, gang.CheckpointOptions{})
	ctx := t.Context()
	g.run(1, "echo a >saved")
	g.upload(1)()
	g.run(1, "echo b >model")
	g.storeParts()

	later := checkpoint.Manifest{Gang: finishingID, Saved: gang.Saved{Attempt: 2, Step: 1}}
	shard, err := checkpoint.PutTree(ctx, g.store, later.Point(), 0, checkpoint.Tree{})
	g.must(err)
	later.Shards = append(later.Shards, shard)
	g.must(checkpoint.Commit(ctx, g.store, later))
	for _, prune := range []func() error{
		func() error { return checkpoint.Prune(ctx, g.store, later.Point()) },
		func() error { return checkpoint.PruneToFinal(ctx, g.store, finishingID, 2) },
	} {
		g.must(prune())
		got, _ := deliverytest.Fetch(t, g.store, &gang.Record{ID: finishingID, Attempt: 2})
		if want := (deliverytest.Files{"saved": "a\n", "model": "b\n"}); !maps.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	g.must(checkpoint.Drop(ctx, g.store, finishingID))
	if n := g.countContents(); n != 0 {
		t.Errorf("%d contents remain after Drop, want 0", n)
	}
}

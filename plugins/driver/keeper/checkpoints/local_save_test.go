package checkpoints

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/localsave"
	"github.com/gangd/gangd/plugins/driver/savedir"
	"github.com/gangd/gangd/plugins/driver/spool"
)

var savedPoint = checkpoint.Point{Gang: "train-00000000", Attempt: 1, Step: 1}

// localSaveGang is a test gang whose members have one rank each. Each member has a separate node, whose uploads the
// test performs.
type localSaveGang struct {
	*testing.T
	storeDir string
	store    *blob.Store
	options  gang.CheckpointOptions
	nodes    []string // the nodes' directories
}

// testMember is a member's lane in one attempt.
type testMember struct {
	*Uploader
	laneDir lane.Dir
	dir     string // GANGD_CHECKPOINT_DIR
}

func newLocalSaveGang(t *testing.T, members int, layout gang.CheckpointLayout) *localSaveGang {
	g := &localSaveGang{T: t, storeDir: t.TempDir(), options: gang.CheckpointOptions{Layout: string(layout)}}
	var err error
	g.store, err = blob.Open(t.Context(), "file://"+g.storeDir)
	g.must(err)
	t.Cleanup(func() { g.store.Close() })
	for range members {
		g.nodes = append(g.nodes, t.TempDir())
	}
	return g
}

func (g *localSaveGang) must(errs ...error) {
	g.Helper()
	if err := errors.Join(errs...); err != nil {
		g.Fatal(err)
	}
}

// start begins an attempt of a member. Later attempts resume from savedPoint.
func (g *localSaveGang) start(member, attempt int) (*testMember, error) {
	alloc := filepath.Join(g.nodes[member], "alloc", fmt.Sprint(attempt))
	c := lane.Config{AllocDir: allocdir.Dir(alloc), TaskDir: filepath.Join(alloc, "task"), GPUs: make([]lane.GPU, 1), Protocol: "none"}
	c.Node.StateDir = filepath.Join(g.nodes[member], "state")
	g.must(os.MkdirAll(c.TaskDir, 0o755))
	run := &linkpb.Run{
		Gang: string(savedPoint.Gang), Attempt: uint32(attempt), Member: uint32(member), FirstRank: uint32(member), World: uint32(len(g.nodes)),
		BlobUrl: "file://" + g.storeDir, CheckpointOptions: gang.Encode(g.options), Resumes: true,
	}
	if attempt > 1 {
		run.Resume = savedPoint.Key()
	}
	task := taskdir.Dir{Path: c.TaskDir}
	restored, err := Restore(g.Context(), c, task, machine.Dispatch{Run: run}, spool.CheckpointCopies{Alloc: c.AllocDir})
	if err != nil {
		return nil, err
	}
	m := &testMember{laneDir: lane.DirOf(c.Node.StateDir, "task")}
	m.Uploader = &Uploader{Lane: c, Log: hclog.NewNullLogger(), Post: func(machine.Event) {}, Processes: func() []int { return nil }}
	dirs, err := m.OpenDirs(g.Context(), task, run, restored)
	g.must(err)
	g.Cleanup(m.CloseDirs)
	dirs.stopWatching() // the test decides when directories are scanned
	g.must(spool.Register(c.AllocDir, m.laneDir, run, dirs.OutputDirs()))
	base, parent := dirs.member.parent(member)
	m.dir = filepath.Join(base, parent, savedir.Base)
	return m, nil
}

func (g *localSaveGang) mustStart(member, attempt int) *testMember {
	g.Helper()
	m, err := g.start(member, attempt)
	g.must(err)
	return m
}

func (g *localSaveGang) run(m *testMember, script string) {
	g.Helper()
	program := exec.Command("sh", "-ec", script)
	program.Dir = m.dir
	g.must(program.Run())
}

// preempt runs a member's first attempt. The program runs saveScript, and the keeper saves the files locally. The
// program then runs laterScript, and is stopped.
func (g *localSaveGang) preempt(member int, saveScript, laterScript string) {
	g.Helper()
	m := g.mustStart(member, 1)
	g.run(m, saveScript)
	dirs := m.dirs.Load()
	_, err := dirs.scan(time.Now())
	g.must(err)
	c := &collection{Collect: machine.Collect{Run: dirs.member.run, Step: savedPoint.Step}, Dirs: dirs, released: machine.Release{Local: true}}
	g.must(c.upload(g.Context(), make([]*linkpb.Shard, 1)))
	g.run(m, laterScript)
	g.stop(m)
	saved := g.localSave(member)
	g.must(saved.Save.Plan.PutPlan(g.Context(), g.store, savedPoint, member))
}

func (g *localSaveGang) stop(m *testMember) {
	g.Helper()
	g.must(m.MoveDirsToTaskDir())
	g.must(m.PrepareForResume())
	const restarts = true
	_, err := spool.KeepUnfinished(m.Lane.AllocDir, m.laneDir, restarts)
	g.must(err)
}

// localSave returns the local save in the spool of a member's node.
func (g *localSaveGang) localSave(member int) *localsave.Set {
	g.Helper()
	dirs, _ := filepath.Glob(filepath.Join(spool.Dir(filepath.Join(g.nodes[member], "state")), "*.saved"))
	if len(dirs) != 1 {
		g.Fatalf("the spool has the saves %q, want exactly one", dirs)
	}
	set, err := localsave.Open(dirs[0])
	g.must(err)
	return set
}

// uploadAndCommit runs the nodes' uploaders until their spools are empty, and then commits as the leader does.
func (g *localSaveGang) uploadAndCommit() error {
	for _, node := range g.nodes {
		ctx, stop := context.WithCancel(g.Context())
		u := &spool.Uploader{StateDir: filepath.Join(node, "state"), OutageTimeout: time.Second, Log: hclog.NewNullLogger()}
		u.Changed = func() {
			if entries, _ := filepath.Glob(filepath.Join(spool.Dir(u.StateDir), "[0-9]*")); len(entries) == 0 {
				stop()
			}
		}
		u.Serve(ctx)
		stop()
	}
	m := checkpoint.Manifest{Gang: savedPoint.Gang, Saved: gang.Saved{Attempt: savedPoint.Attempt, Step: savedPoint.Step}}
	missing, err := checkpoint.CommitLocal(g.Context(), g.store, m, len(g.nodes))
	if len(missing) > 0 {
		g.Fatalf("the blob store lacks the checkpoint parts of members %v", missing)
	}
	return err
}

// requireFiles checks the files in a member's checkpoint directory. files lists them as NAME=CONTENT, separated by spaces.
func (g *localSaveGang) requireFiles(m *testMember, files string) {
	g.Helper()
	want, got := make(map[string]string), make(map[string]string)
	for file := range strings.FieldsSeq(files) {
		name, content, _ := strings.Cut(file, "=")
		want[name] = content
	}
	entries, err := os.ReadDir(m.dir)
	g.must(err)
	for _, entry := range entries {
		content, err := os.ReadFile(filepath.Join(m.dir, entry.Name()))
		g.must(err)
		got[entry.Name()] = string(content)
	}
	if !maps.Equal(got, want) {
		g.Errorf("the directory has %v, want %v", got, want)
	}
}

func (g *localSaveGang) requireResumable(want bool) {
	g.Helper()
	if got, err := g.localSave(0).Save.IsResumable(g.Context(), g.store); got != want || err != nil {
		g.Errorf("IsResumable before the upload = %t, %v; want %t and no error", got, err, want)
	}
}

func (g *localSaveGang) moveToNewNodes() {
	for member := range g.nodes {
		g.nodes[member] = g.TempDir()
	}
}

func TestLocalSave_ExcludesLaterWrites(t *testing.T) {
	const save = "printf 1 >model; printf 1 >optimizer; printf a >train.log; ln -s model latest"
	for name, laterScript := range map[string]string{
		"no later write":       "true",
		"truncate and rewrite": "printf 2 >model",
		"overwrite and append": "printf 2 | dd of=model conv=notrunc; printf b >>train.log",
		"replace and delete":   "printf 2 >next; mv next model; rm optimizer latest",
		"delete the directory": "rm -r $PWD",
	} {
		t.Run(name, func(t *testing.T) {
			const files = "model=1 optimizer=1 train.log=a latest=1"
			g := newLocalSaveGang(t, 1, gang.LayoutMerged)
			g.preempt(0, save, laterScript)
			g.requireResumable(true)
			g.requireFiles(g.mustStart(0, 2), files)
			g.must(g.uploadAndCommit())
			g.moveToNewNodes()
			g.requireFiles(g.mustStart(0, 3), files)
		})
	}
}

func TestLocalSave_IsResumableUnlessAMemberNeedsTheFilesOfAnother(t *testing.T) {
	for name, c := range map[string]struct {
		layout           gang.CheckpointLayout
		saves            [2]string
		resumable        bool
		wantMember1Files string
	}{
		"independent shards":           {gang.LayoutPerRank, [2]string{"printf 0 >state", "printf 1 >state"}, true, "state=1"},
		"each rank saves its own file": {gang.LayoutAuto, [2]string{"printf 0 >rng-0", "printf 1 >rng-1"}, true, "rng-1=1"},
		"merged shards":                {gang.LayoutMerged, [2]string{"printf 0 >shard-0", "printf 1 >shard-1"}, false, "shard-0=0 shard-1=1"},
		"only rank 0 saves":            {gang.LayoutMerged, [2]string{"printf 0 >model", "true"}, false, "model=0"},
	} {
		t.Run(name, func(t *testing.T) {
			g := newLocalSaveGang(t, 2, c.layout)
			for member, save := range c.saves {
				g.preempt(member, save, "true")
			}
			g.requireResumable(c.resumable)
			m, err := g.start(1, 2)
			if c.resumable {
				g.must(err)
				g.requireFiles(m, c.wantMember1Files)
			} else if !errors.Is(err, checkpoint.ErrUnusable) {
				t.Errorf("restore before the upload: got %v, want ErrUnusable", err)
			}
			g.must(g.uploadAndCommit())
			g.requireFiles(g.mustStart(1, 3), c.wantMember1Files)
		})
	}
}

// A guard protects the files of a local save from the program that resumes from that save.
func TestLocalSave_ExcludesWritesOfTheResumedProgram(t *testing.T) {
	g := newLocalSaveGang(t, 1, gang.LayoutMerged)
	g.preempt(0, "printf 1 >model; printf a >train.log", "true")
	guard := localsave.GuardSave(g.localSave(0).Dir)
	resumed := g.mustStart(0, 2)
	g.run(resumed, "printf 2 >model; printf b >>train.log")
	guard.Close()
	g.requireFiles(resumed, "model=2 train.log=ab")
	g.must(g.uploadAndCommit())
	g.moveToNewNodes()
	g.requireFiles(g.mustStart(0, 3), "model=1 train.log=a")
}

func TestRestore_ConcurrentGangsDoNotShareAFile(t *testing.T) {
	g := newLocalSaveGang(t, 1, gang.LayoutMerged)
	g.preempt(0, "printf 1 >model", "true")
	g.must(g.uploadAndCommit())
	members := make([]*testMember, 4)
	var starts sync.WaitGroup
	for i := range members {
		starts.Go(func() { members[i], _ = g.start(0, 2+i) })
	}
	starts.Wait()
	for _, m := range members {
		g.requireFiles(m, "model=1")
		g.run(m, "printf 2 >model")
	}
}

func TestLocalSave_IsLostAsAWholeIfItIsOverwrittenWithoutAGuard(t *testing.T) {
	g := newLocalSaveGang(t, 1, gang.LayoutMerged)
	g.preempt(0, "printf 1 >model; printf 1 >optimizer; touch -d @1 model", "true")
	g.run(g.mustStart(0, 2), "printf 2 >model")
	if err := g.uploadAndCommit(); !errors.Is(err, checkpoint.ErrLost) {
		t.Errorf("the commit returned %v, want ErrLost", err)
	}
}

func TestRestore_DownloadsOnlyWhatTheNodeLacks(t *testing.T) {
	g := newLocalSaveGang(t, 1, gang.LayoutMerged)
	g.preempt(0, "printf 1 >kept; printf 1 >twin; printf 2 >changed; touch -d @1 changed", "true")
	g.must(g.uploadAndCommit())
	g.moveToNewNodes()
	crashing := g.mustStart(0, 2)
	g.run(crashing, "printf 3 >changed")
	g.stop(crashing)

	// Delete the content "1" from the blob store, so that it can come only from the node.
	const hashOf1 = "6b86b273ff34fce19d6b804eff5a3f5747ada4eaa22f1d49c01e52ddb7875b4b"
	objects, _ := filepath.Glob(filepath.Join(g.storeDir, "checkpoints/*/files/*", hashOf1+".state"))
	g.must(os.Remove(objects[0]))
	m := g.mustStart(0, 3)
	g.requireFiles(m, "kept=1 twin=1 changed=2")
	g.run(m, "printf 4 >twin")
	g.requireFiles(m, "kept=1 twin=4 changed=2")
}

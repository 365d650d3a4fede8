package checkpoints

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

// rootlessMachine is a test machine whose nodes cannot mount, like those of `gangd dev` without root.
type rootlessMachine struct {
	t     *testing.T
	paths string
}

func newRootlessMachine(t *testing.T) rootlessMachine {
	original := canMount
	canMount = func() bool { return false }
	t.Cleanup(func() { canMount = original })
	return rootlessMachine{t: t, paths: t.TempDir()}
}

func (m rootlessMachine) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// open starts a run on a new node. It fails with context.Canceled if the run has to wait.
func (m rootlessMachine) open(run *linkpb.Run, from Restored) (*Dirs, error) {
	ctx, cancel := context.WithCancel(m.t.Context())
	defer cancel()
	alloc := m.t.TempDir()
	c := lane.Config{AllocDir: allocdir.Dir(alloc), TaskDir: alloc, GPUs: make([]lane.GPU, 1), Node: lane.Node{StateDir: m.t.TempDir()}}
	m.must(os.Symlink(m.paths, lane.CheckpointPaths(c.Node.StateDir)))
	u := &Uploader{Lane: c, Log: hclog.NewNullLogger(), Post: func(machine.Event) { cancel() }, Processes: func() []int { return nil }}
	return u.OpenDirs(ctx, taskdir.Dir{Path: alloc}, run, from)
}

// start is like open, but also writes a file. It returns the real path of the directory, which must have been empty.
func (m rootlessMachine) start(run *linkpb.Run, from Restored) (*Dirs, string) {
	m.t.Helper()
	dirs, err := m.open(run, from)
	m.must(err)
	dirs.stopWatching()
	path, err := filepath.EvalSymlinks(dirs.Expose(nil, 0, true)[EnvDir])
	m.must(err)
	if entries, err := os.ReadDir(path); err != nil || len(entries) > 0 {
		m.t.Fatalf("%s starts with %v, %v", path, entries, err)
	}
	m.must(os.WriteFile(filepath.Join(path, "state"), []byte(run.String()), 0o600))
	return dirs, path
}

// checkLocated fails the test unless the directory that member.parent returns holds the file that start wrote.
func (m rootlessMachine) checkLocated(dirs *Dirs) {
	m.t.Helper()
	base, name := dirs.member.parent(dirs.member.First)
	content, err := os.ReadFile(filepath.Join(base, name, savedir.Base, "state"))
	if want := dirs.member.run.String(); string(content) != want {
		m.t.Errorf("the directory of %s has %q, %v", want, content, err)
	}
}

func attemptOf(gang string, attempt, rank uint32) *linkpb.Run {
	return &linkpb.Run{Gang: gang, Attempt: attempt, Member: rank, FirstRank: rank, World: 2}
}

func TestNamedPath_SameOnAnotherNodeOfTheMachine(t *testing.T) {
	m := newRootlessMachine(t)
	first, want := m.start(attemptOf("a", 1, 0), Restored{})
	peer, _ := m.start(attemptOf("a", 1, 1), Restored{})
	if _, err := m.open(attemptOf("a", 2, 0), Restored{}); !errors.Is(err, context.Canceled) {
		t.Fatalf("the second attempt did not wait for the first: %v", err)
	}
	m.checkLocated(first)
	first.close()
	second, got := m.start(attemptOf("a", 2, 0), Restored{})
	if got != want {
		t.Errorf("the path changed from %s to %s", want, got)
	}
	for _, dirs := range []*Dirs{first, peer, second} {
		m.checkLocated(dirs)
		dirs.close()
	}
	if left, _ := os.ReadDir(m.paths); len(left) > 0 {
		t.Errorf("paths remain after all directories were closed: %v", left)
	}
}

func TestNamedPath_KilledKeeperLosesNoFile(t *testing.T) {
	m := newRootlessMachine(t)
	killed, want := m.start(attemptOf("a", 1, 0), Restored{})
	// Imitate a killed keeper: release the lock, and clean up nothing else.
	killed.claims[0].file.Close()
	m.checkLocated(killed)
	next, got := m.start(attemptOf("a", 2, 0), Restored{})
	defer next.close()
	if got != want {
		t.Errorf("the path changed from %s to %s", want, got)
	}
	m.checkLocated(killed)
	m.checkLocated(next)
}

func TestPurge_FreesOnlyTheClosedLanesPath(t *testing.T) {
	m := newRootlessMachine(t)
	closed, closedPath := m.start(attemptOf("a", 1, 0), Restored{})
	killed, killedPath := m.start(attemptOf("b", 1, 0), Restored{})
	running, runningPath := m.start(attemptOf("c", 1, 0), Restored{})
	defer running.close()
	closed.claims[0].file.Close()
	killed.claims[0].file.Close()
	m.must(Purge(closed.member.lane))
	for path, want := range map[string]bool{closedPath: false, killedPath: true, runningPath: true} {
		if _, err := os.Stat(path); (err == nil) != want {
			t.Errorf("%s: %v", path, err)
		}
	}
}

func TestNamedPath_InheritedUnlessInUse(t *testing.T) {
	m := newRootlessMachine(t)
	source, want := m.start(attemptOf("a", 1, 0), Restored{})
	source.close()
	successor, got := m.start(attemptOf("b", 1, 0), Restored{pathName: source.member.pathName})
	defer successor.close()
	if got != want {
		t.Errorf("the path changed from %s to %s", want, got)
	}
	concurrent, _ := m.start(attemptOf("c", 1, 0), Restored{pathName: source.member.pathName})
	defer concurrent.close()
	m.checkLocated(successor)
	m.checkLocated(concurrent)
}

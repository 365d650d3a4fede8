package task

import (
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

// createLane creates a lane's directory, as a keeper would leave it.
func createLane(t *testing.T, stateDir, name string, keeper process.Ref) lane.Dir {
	t.Helper()
	dir := lane.DirOf(stateDir, name)
	lock, err := dir.Lock()
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	err = dir.Prepare(lane.Config{Lane: name})
	if err == nil {
		err = dir.SetKeeper(lane.Keeper{Ref: keeper})
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func aliveAndDead(t *testing.T) (alive, dead process.Ref) {
	t.Helper()
	alive, err := process.Find(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("true")
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}
	return alive, process.Ref{PID: cmd.Process.Pid, Started: 1}
}

func TestCollectGarbage_RemovesOldDeadLanes(t *testing.T) {
	stateDir := t.TempDir()
	alive, dead := aliveAndDead(t)
	old := time.Now().Add(-2 * gcAge)
	wantKept := map[string]bool{}
	for name, c := range map[string]struct {
		keeper    process.Ref
		old, stay bool
	}{
		"old and dead":  {dead, true, false},
		"old and alive": {alive, true, true},
		"recently dead": {dead, false, true},
	} {
		dir := createLane(t, stateDir, name, c.keeper)
		if c.old {
			if err := os.Chtimes(string(dir), old, old); err != nil {
				t.Fatal(err)
			}
		}
		wantKept[string(dir)] = c.stay
	}
	foreign := stateDir + "/no-lane"
	if err := os.Mkdir(foreign, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Chtimes(foreign, old, old); err != nil {
		t.Fatal(err)
	}
	wantKept[foreign] = true
	collectGarbage(stateDir, hclog.NewNullLogger())
	for dir, stay := range wantKept {
		if _, err := os.Stat(dir); (err == nil) != stay {
			t.Errorf("%s: want kept = %v, but stat returned %v", dir, stay, err)
		}
	}
}

package checkpoint_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

const (
	// envSave makes the test binary save one step below a directory, and exit.
	envSave  = "GANGD_TEST_SAVE"
	testGang = gang.ID("sea-1")
	ranks    = 2
)

func TestMain(m *testing.M) {
	if dir := os.Getenv(envSave); dir != "" {
		step, err := strconv.Atoi(os.Getenv("STEP"))
		err = errors.Join(err, save(dir, step))
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// rankState returns a rank's state, which is too large for a single write.
func rankState(rank, step int) []byte {
	return bytes.Repeat(fmt.Appendf(nil, "rank %d after step %d. ", rank, step), 4000)
}

// save saves a step as ranks and keepers do. It writes the shards to local files, uploads them, commits the manifest,
// and prunes old checkpoints.
func save(dir string, step int) error {
	ctx := context.Background()
	s, err := blob.Open(ctx, "file://"+filepath.Join(dir, "store"))
	if err != nil {
		return err
	}
	defer s.Close()
	kept, err := checkpoint.Committed(ctx, s, testGang, 1)
	if err != nil {
		return err
	}
	m := checkpoint.Manifest{Gang: testGang, Saved: gang.Saved{Attempt: 1, Step: step, Steps: 30}}
	for rank := range ranks {
		order := runner.Order{Attempt: runner.Attempt{Gang: string(testGang), Number: 1}, Rank: rank, CheckpointDir: filepath.Join(dir, "node")}
		written, err := order.WriteShard(step, rankState(rank, step))
		if err != nil {
			return err
		}
		f, err := os.Open(written.Path)
		if err != nil {
			return err
		}
		shard, err := checkpoint.Put(ctx, s, m.Point(), rank, f)
		err = errors.Join(err, f.Close(), os.Remove(written.Path))
		if err != nil {
			return err
		}
		m.Shards = append(m.Shards, shard)
	}
	if err := checkpoint.Commit(ctx, s, m); err != nil {
		return err
	}
	var keep []checkpoint.Point
	for _, k := range kept[:min(len(kept), gang.MaxSaved-1)] {
		keep = append(keep, checkpoint.Point{Gang: testGang, Attempt: k.Attempt, Step: k.Step})
	}
	return checkpoint.Prune(ctx, s, m.Point(), keep...)
}

// TestSave_SurvivesKillAtAnySystemCall kills the process that saves a step before each of its system calls that
// changes a file. The last committed checkpoint must be intact, and the next save must clean up.
func TestSave_SurvivesKillAtAnySystemCall(t *testing.T) {
	before := t.TempDir()
	for step := 1; step <= gang.MaxSaved; step++ {
		if err := save(before, step); err != nil {
			t.Fatal(err)
		}
	}
	killPoints := 0
	newest := make(map[int]int)
	for done := false; !done; killPoints++ {
		dir := filepath.Join(t.TempDir(), "copy")
		if err := os.CopyFS(dir, os.DirFS(before)); err != nil {
			t.Fatal(err)
		}
		done = saveAndKill(t, dir, gang.MaxSaved+1, killPoints)
		newest[fetchNewestStep(t, dir)]++
		if err := save(dir, gang.MaxSaved+2); err != nil {
			t.Fatalf("the save after one that was killed at its change %d: %v", killPoints, err)
		}
		if step := fetchNewestStep(t, dir); step != gang.MaxSaved+2 {
			t.Fatalf("the newest checkpoint is of step %d, want the step that was just saved", step)
		}
		if left, err := filepath.Glob(filepath.Join(dir, "store/checkpoints/*/*")); err != nil || len(left) != gang.MaxSaved {
			t.Fatalf("after a kill at change %d and another save, the checkpoints are %v (error: %v), want gang.MaxSaved of them", killPoints, left, err)
		}
		os.RemoveAll(dir)
	}
	t.Logf("killed at %d points; number of kills by the newest surviving step: %v", killPoints-1, newest)
	if newest[gang.MaxSaved] < 10 || newest[gang.MaxSaved+1] < 3 || len(newest) != 2 {
		t.Errorf("number of kills by the newest surviving step: %v; want kills both before and after the commit", newest)
	}
}

// fetchNewestStep fetches the newest checkpoint, as the next attempt does, checks its content, and returns its step.
func fetchNewestStep(t *testing.T, dir string) int {
	t.Helper()
	s, err := blob.Open(t.Context(), "file://"+filepath.Join(dir, "store"))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	saved, err := checkpoint.Committed(t.Context(), s, testGang, 1)
	if err != nil || len(saved) == 0 {
		t.Fatalf("Committed = %v, %v, want at least one checkpoint", saved, err)
	}
	into, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer into.Close()
	step := saved[0].Step
	_, names, err := checkpoint.Fetch(t.Context(), s, checkpoint.Point{Gang: testGang, Attempt: 1, Step: step}.Key(), into)
	if err != nil || len(names) != ranks {
		t.Fatalf("fetch step %d: %v, %v", step, names, err)
	}
	for rank, name := range names {
		if content, err := into.ReadFile(name); err != nil || !bytes.Equal(content, rankState(rank, step)) {
			t.Fatalf("rank %d's state of step %d has the wrong content: %v", rank, step, err)
		}
	}
	return step
}

// saveAndKill saves a step in a child process, and kills it after the given number of file changes. It reports
// whether the process finished first.
func saveAndKill(t *testing.T, dir string, step, changes int) (done bool) {
	t.Helper()
	runtime.LockOSThread() // all ptrace requests must come from one thread
	defer runtime.UnlockOSThread()
	pid, err := syscall.ForkExec(os.Args[0], os.Args[:1], &syscall.ProcAttr{
		Env:   append(os.Environ(), envSave+"="+dir, fmt.Sprint("STEP=", step), "GODEBUG=asyncpreemptoff=1", "GOMAXPROCS=1"),
		Files: []uintptr{0, 1, 2},
		Sys:   &syscall.SysProcAttr{Ptrace: true},
	})
	if errors.Is(err, syscall.EPERM) {
		t.Skip("ptrace is not permitted")
	}
	if err != nil {
		t.Fatal(err)
	}
	for first := true; ; first = false {
		var status syscall.WaitStatus
		stopped, err := syscall.Wait4(-1, &status, syscall.WALL, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
			continue
		case err != nil:
			t.Fatal(err)
		case !status.Stopped():
			if stopped == pid {
				if status.ExitStatus() > 0 {
					t.Fatalf("the save exited with code %d before it was killed", status.ExitStatus())
				}
				return status.Exited()
			}
			continue // one of the child's threads
		case first:
			err = syscall.PtraceSetOptions(pid, syscall.PTRACE_O_TRACESYSGOOD|syscall.PTRACE_O_TRACECLONE|unix.PTRACE_O_EXITKILL)
			if err != nil {
				t.Fatal(err)
			}
		}
		signal := status.StopSignal()
		switch signal {
		case syscall.SIGTRAP | 0x80:
			if changesFile(stopped) {
				if changes == 0 {
					syscall.Kill(pid, syscall.SIGKILL)
					continue
				}
				changes--
			}
			signal = 0
		case syscall.SIGTRAP, syscall.SIGSTOP: // caused by the tracing itself
			signal = 0
		}
		if err := syscall.PtraceSyscall(stopped, int(signal)); err != nil && !errors.Is(err, syscall.ESRCH) {
			t.Fatal(err)
		}
	}
}

// changesFile reports whether a traced thread is about to change a file, or a directory.
func changesFile(thread int) bool {
	// This is struct ptrace_syscall_info of linux/ptrace.h, in the form that it has at the entry of a call.
	var call struct {
		Op     uint8
		_      [3]uint8
		_      uint32
		_, _   uint64
		Number uint64
		Args   [6]uint64
	}
	const getSyscallInfo, entry = 0x420e, 1
	_, _, errno := syscall.RawSyscall6(syscall.SYS_PTRACE, getSyscallInfo, uintptr(thread), unsafe.Sizeof(call), uintptr(unsafe.Pointer(&call)), 0, 0)
	if errno != 0 || call.Op != entry {
		return false
	}
	if call.Number == syscall.SYS_OPENAT {
		return call.Args[2]&syscall.O_CREAT != 0
	}
	return slices.Contains([]uint64{
		syscall.SYS_WRITE, syscall.SYS_FSYNC, syscall.SYS_MKDIRAT, syscall.SYS_LINKAT, syscall.SYS_RENAMEAT, syscall.SYS_UNLINKAT,
	}, call.Number)
}

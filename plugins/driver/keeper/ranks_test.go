package keeper

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/store/delivery"
	"github.com/gangd/gangd/plugins/driver/cgroup"
	"github.com/gangd/gangd/plugins/driver/keeper/hooks"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

// newSpawner returns the shared spawner, because a process can have only one.
var newSpawner = sync.OnceValues(func() (*process.Spawner, error) { return process.NewSpawner(cgroup.Group{}) })

func sharedSpawner(t *testing.T) *process.Spawner {
	t.Helper()
	s, err := newSpawner()
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(10 * time.Second); !condition(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func awaitGone(t *testing.T, events <-chan machine.Event) {
	t.Helper()
	eventually(t, "all processes are gone", func() bool {
		select {
		case e := <-events:
			_, is := e.(machine.ProcessesGone)
			return is
		default:
			return false
		}
	})
}

// Without permission to use cgroups, the keeper still finds processes that have left their session and lost their parent.
func TestEnd_WorksWithoutCgroups(t *testing.T) {
	k := newTestKeeper(t, lane.Config{
		Command: "/bin/sh",
		Args:    []string{"-c", `setsid sh -c 'trap "" TERM; echo $$ > orphan; sleep 600; :' & sleep 600`},
	})
	if _, err := k.ranks.start(k.hooks.Latest(), 0, runner.Attempt{}, nil); err != nil {
		t.Fatal(err)
	}
	orphan := 0
	eventually(t, "the orphan process runs", func() bool {
		content, _ := os.ReadFile(filepath.Join(k.cfg.TaskDir, "orphan"))
		orphan, _ = strconv.Atoi(strings.TrimSpace(string(content)))
		return orphan > 0
	})
	ref, err := process.Find(orphan)
	if err != nil {
		t.Fatal(err)
	}
	k.perform(t.Context(), t0, machine.Terminate{Signal: syscall.SIGTERM, Grace: 50 * time.Millisecond})
	if _, err := k.ranks.start(k.hooks.Latest(), 1, runner.Attempt{}, nil); !errors.Is(err, errEnding) {
		t.Errorf("a rank of an ending lane started: %v", err)
	}
	awaitGone(t, k.events)
	if ref.Alive() {
		t.Errorf("process %d is still alive", orphan)
	}
	if left, err := process.Descendants(os.Getpid()); err != nil || len(left) > 0 {
		t.Errorf("remaining descendants: %v, %v", left, err)
	}
}

// gangd deletes a gang's checkpoints once its lanes have closed, so nothing may be uploaded after that.
func TestEnd_WaitsForCheckpointUploads(t *testing.T) {
	k := newTestKeeper(t, lane.Config{Command: "/bin/true"})
	startBlockedSaves(t, k)
	k.perform(t.Context(), t0, machine.Terminate{})
	for i := range 3 {
		if _, is := (<-k.events).(machine.ProcessesGone); is != (i == 2) {
			t.Errorf("event %d is ProcessesGone: %t, want that only for the last event", i, is)
		}
	}
}

// A rank that was killed before the keeper began to stop the others is reported as such, even if its exit had not
// been noticed yet.
func TestEnd_MarksEarlierExits(t *testing.T) {
	for _, killed := range []bool{true, false} {
		k := newTestKeeper(t, lane.Config{Command: "/bin/sleep", Args: []string{"600"}})
		child, err := k.ranks.start(k.hooks.Latest(), 0, runner.Attempt{}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if killed {
			if err := syscall.Kill(child.PID, syscall.SIGKILL); err != nil {
				t.Fatal(err)
			}
			eventually(t, "the rank is dead", func() bool { return exitedByRank(k.ranks.children)[0] })
		}
		k.perform(t.Context(), t0, machine.Terminate{})
		var e machine.Exited
		for range 2 { // the two events arrive in any order; wait for both, or the next lane's processes would be killed too
			if exited, is := (<-k.events).(machine.Exited); is {
				e = exited
			}
		}
		if e.BeforeStop != killed || e.Exit.Signal != syscall.SIGKILL {
			t.Errorf("killed before the stop: %t; got event %+v", killed, e)
		}
	}
}

// An order to end the lane takes effect immediately, even while the file system of the runner's program hangs. A FIFO
// without data simulates a file on an unreachable server.
func TestEnd_IgnoresABlockedStart(t *testing.T) {
	fifo := filepath.Join(t.TempDir(), "runner")
	if err := syscall.Mkfifo(fifo, 0o700); err != nil {
		t.Fatal(err)
	}
	k := newTestKeeper(t, lane.Config{Command: fifo})
	started := make(chan error, 2)
	go func() {
		_, err := k.ranks.start(k.hooks.Latest(), 0, runner.Attempt{}, nil)
		started <- err
	}()
	go func() {
		_, err := k.ranks.startCommand(process.Command{Path: fifo, Dir: "/"}, os.Stdout, os.Stderr)
		started <- err
	}()
	var writer *os.File
	eventually(t, "the start hangs", func() (hangs bool) {
		var err error
		writer, err = os.OpenFile(fifo, os.O_WRONLY|syscall.O_NONBLOCK, 0) // succeeds only if the FIFO has a reader
		return err == nil
	})
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		k.perform(t.Context(), t0, machine.Terminate{Signal: syscall.SIGKILL, Grace: 0})
	}()
	select {
	case <-ended:
	case <-time.After(5 * time.Second):
		t.Error("Terminate blocks behind the hung start")
	}
	awaitGone(t, k.events)
	defer writer.Close()
	if _, err := writer.Write(make([]byte, 4096)); err != nil { // enough for both readers
		t.Fatal(err)
	}
	for range 2 {
		if err := <-started; !errors.Is(err, errEnding) {
			t.Errorf("a command of an ending lane started: %v", err)
		}
	}
}

// A process may be blocked in the kernel. The keeper logs that every ten seconds, and stops waiting when its context ends.
func TestEnd_LogsStuckProcesses(t *testing.T) {
	for name, c := range map[string]struct {
		killAt time.Duration // relative to the start
		killed bool
	}{"due": {0, true}, "not yet due": {time.Minute, false}} {
		synctest.Test(t, func(t *testing.T) {
			var logged bytes.Buffer
			log := hclog.New(&hclog.LoggerOptions{Output: &logged})
			ctx, cancel := context.WithTimeout(t.Context(), 25*time.Second)
			defer cancel()
			began := time.Now()
			killed := false
			graceful, endGrace := context.WithTimeout(t.Context(), c.killAt)
			defer endGrace()
			err := killUntilGone(ctx, graceful, log,
				func() []int { return []int{7} }, func([]int) { killed = true })
			if !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != 25*time.Second {
				t.Errorf("%s: killUntilGone returned after %v with %v", name, time.Since(began), err)
			}
			if n := strings.Count(logged.String(), "pids=[7]"); n != 2 || killed != c.killed {
				t.Errorf("%s: killed: %v; %d log entries about the process, want 2: %s", name, killed, n, logged.String())
			}
		})
	}
}

func TestForwarder_CountsDroppedLines(t *testing.T) {
	path := filepath.Join(t.TempDir(), "fifo")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	f := newForwarder(path)
	line := []byte(strings.Repeat("x", 1023) + "\n")
	for range maxForwardBytes/len(line) + 7 {
		f.put(line) // must not block, although the FIFO has no reader
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go f.run(ctx)
	reader, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	buffer := make([]byte, maxForwardBytes/2)
	total := 0
	for total < len(buffer) {
		n, err := reader.Read(buffer[total:])
		if err != nil {
			t.Fatal(err)
		}
		total += n
	}
	f.put([]byte("at last\n"))
	var rest strings.Builder
	eventually(t, "the notice and the newest line arrive", func() bool {
		n, err := reader.Read(buffer)
		if err != nil {
			t.Fatal(err)
		}
		rest.Write(buffer[:n])
		return strings.HasSuffix(rest.String(), "gangd: 7 lines were dropped here because the log reader stalled\nat last\n")
	})
}

func TestJournal_KeepsTheNewestUnreadEvents(t *testing.T) {
	var log bytes.Buffer
	j := newJournal(hclog.New(&hclog.LoggerOptions{Output: &log}))
	for i := range lane.MaxEvents + 5 {
		j.add(t0, fmt.Sprint(i))
	}
	if unread := j.unread(); len(unread) != lane.MaxEvents || unread[0].Message != "5" || unread[0].Sequence != 6 {
		t.Errorf("kept %d events from %+v", len(unread), unread[0])
	}
	var read []string
	broken := errors.New("the plugin was killed")
	j.follow(context.Background(), func(e lane.Event) error {
		if len(read) == 2 {
			return broken
		}
		read = append(read, e.Message)
		return nil
	})
	if unread := j.unread(); fmt.Sprint(read) != "[5 6]" || unread[0].Message != "7" {
		t.Errorf("read %v, kept %+v", read, unread[0])
	}
	if strings.Count(log.String(), "[WARN]") != 1 || !strings.Contains(log.String(), "dropped=5") {
		t.Errorf("got log %s, want one warning about 5 dropped events", log.String())
	}
}

func TestStoreResults_ReadsOnlyTheOutputDirectory(t *testing.T) {
	taskDir, blobs := t.TempDir(), t.TempDir()
	run := &linkpb.Run{Gang: "sea-1", Attempt: 2, BlobUrl: "file://" + blobs}
	output := filepath.Join(taskDir, taskdir.RunOutput(run))
	secret := filepath.Join(taskDir, "secret.txt")
	chain := launch.NewChain("", lane.Config{TaskDir: taskDir}, nil, hclog.NewNullLogger(), hooks.Directories{})
	fill := func() {
		t.Helper()
		_, err := chain.PrepareRun(t.Context(), machine.Dispatch{Run: run})
		err = errors.Join(err, os.WriteFile(secret, []byte("s"), 0o600),
			os.WriteFile(filepath.Join(output, "v.MP4"), []byte("v"), 0o600), os.WriteFile(filepath.Join(output, "t.png"), []byte("t"), 0o600))
		if err != nil {
			t.Fatal(err)
		}
	}
	fill()
	if err := errors.Join(os.Symlink(secret, filepath.Join(output, "link.mp4")), syscall.Mkfifo(filepath.Join(output, "fifo.mp4"), 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{secret, "../../../secret.txt", "link.mp4", "fifo.mp4", "absent.mp4"} {
		if a, _, err := storeResults(t.Context(), run, []runner.Result{{Path: path}}, taskDir); err == nil {
			t.Errorf("%s was stored as %v", path, a)
		}
	}
	for range 2 { // storing the same content again succeeds
		fill()
		a, thumb, err := storeResults(t.Context(), run, []runner.Result{{}, {Path: filepath.Join(output, "v.MP4"), ContentType: "video/\xff", Thumbnail: "t.png"}}, taskDir)
		if err != nil || a.GetContentType() != "video/\ufffd" || a.GetKey() != "artifacts/sea-1/"+a.GetSha256()+".mp4" || a.GetBytes() != 1 || thumb.GetContentType() != "image/png" {
			t.Errorf("stored %v and %v, %v", a, thumb, err)
		}
		chain.CleanUpRun()
		if _, err := os.Stat(output); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the stored files remain on the node: %v", err)
		}
	}
	if a, thumb, err := storeResults(t.Context(), run, []runner.Result{{}}, taskDir); a != nil || thumb != nil || err != nil {
		t.Errorf("a member without artifact: %v, %v, %v", a, thumb, err)
	}
}

func TestStoreResults_RecordsTheLinksThatADirectoryOmits(t *testing.T) {
	taskDir := t.TempDir()
	run := &linkpb.Run{Gang: "sea-1", Attempt: 2, Member: 1, BlobUrl: "file://" + t.TempDir()}
	model := filepath.Join(taskDir, taskdir.RunOutput(run), "model")
	if err := errors.Join(os.MkdirAll(model, 0o755), os.Symlink("/weights/base/vae", filepath.Join(model, "vae"))); err != nil {
		t.Fatal(err)
	}
	a, _, storeErr := storeResults(t.Context(), run, []runner.Result{{Path: "model"}}, taskDir)
	store, err := blob.Open(t.Context(), run.BlobUrl)
	if err := errors.Join(storeErr, err); err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	g := &gang.Record{ID: "sea-1", State: gang.Succeeded, Attempt: 2}
	g.AddKeeperOutput(gang.OutputOf(1, gang.Artifact{Key: a.GetKey(), SHA256: a.GetSha256(), Bytes: a.GetBytes()}))
	listing, err := delivery.Reader{Store: store}.List(t.Context(), g, 0)
	if err != nil || len(listing.Parts) != 1 || !slices.Equal(listing.OmittedLinks, []string{"vae"}) {
		t.Errorf("the output is %+v, %v; want one archive, and the omitted link vae", listing, err)
	}
}

// startBlockedSaves starts an upload and a commit, and returns when both wait for the blob store.
func startBlockedSaves(t *testing.T, k *keeper) {
	t.Helper()
	run := &linkpb.Run{Gang: "sea-1", Attempt: 1, BlobUrl: "file://" + t.TempDir()}
	store, err := blob.Open(t.Context(), run.BlobUrl)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	m := checkpoint.Manifest{Gang: "sea-1", Saved: gang.Saved{Attempt: 1, Step: 7}}
	shard, err := checkpoint.Put(t.Context(), store, m.Point(), 0, strings.NewReader("old"))
	m.Shards = append(m.Shards, shard)
	dir := filepath.Join(k.cfg.TaskDir, taskdir.RunCheckpoints(run))
	if err := errors.Join(err, os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "shard"), []byte("new"), 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, a := range []machine.Action{
		machine.Upload{Run: run, Shard: runner.Checkpoint{I: 8, Path: "shard"}},
		machine.Commit{Run: run, Order: &linkpb.Commit{Gang: "sea-1", Attempt: 1, Step: 7, Manifest: gang.Encode(m)}},
	} {
		var blocked atomic.Bool
		k.perform(blob.WithWriteGate(t.Context(), func(ctx context.Context) error {
			blocked.Store(true)
			<-ctx.Done()
			return ctx.Err()
		}), t0, a)
		eventually(t, fmt.Sprintf("%T blocks", a), blocked.Load)
	}
}

func TestRanks_SecondEndShortensTheGrace(t *testing.T) {
	k := newTestKeeper(t, lane.Config{Command: "/bin/sleep", Args: []string{"600"}})
	child, err := k.ranks.start(k.hooks.Latest(), 0, runner.Attempt{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, grace := range []time.Duration{time.Hour, 0, time.Hour} {
		k.perform(t.Context(), t0, machine.Terminate{Signal: syscall.SIGCONT, Grace: grace})
	}
	awaitGone(t, k.events)
	if child.Exit().Signal != syscall.SIGKILL {
		t.Errorf("the rank %v, want it killed by SIGKILL", child.Exit())
	}
}

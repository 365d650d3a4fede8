package runner

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// steppedRun is a run that the test drives. It completes each step number sent on steps, and ends when that channel
// is closed. Its state is the step number.
type steppedRun struct {
	steps chan int
	saved chan error // what Save returned
}

func newSteppedRun() steppedRun { return steppedRun{make(chan int), make(chan error, 1)} }

func (r steppedRun) run(ctx context.Context, _ Order, progress Progress) (Result, error) {
	progress.Stage(StageDenoise)
	for {
		select {
		case step, more := <-r.steps:
			if !more {
				return Result{}, nil
			}
			state := []byte{byte(step)}
			err := progress.Save(ctx, step, func() []byte { return append([]byte(nil), state...) })
			state[0] = 255 // simulates the next step modifying the state
			r.saved <- err
			if err != nil {
				return Result{}, err
			}
		case <-ctx.Done():
			return Result{}, ctx.Err()
		}
	}
}

func (r steppedRun) step(t *testing.T, step int) {
	t.Helper()
	r.steps <- step
	r.expectSaveReturns(t)
}

func (r steppedRun) expectSaveReturns(t *testing.T) {
	t.Helper()
	select {
	case err := <-r.saved:
		if err != nil {
			t.Fatalf("Save returned %v", err)
		}
	case <-time.After(testTimeout):
		t.Fatal("Save does not return")
	}
}

// start starts the run as attempt 1 of the gang "sea".
func (r steppedRun) start(t *testing.T, dir string) *fakeKeeper {
	t.Helper()
	k := connectKeeper(t, fakeProgram{run: r.run})
	k.expect(Ready{ModelDigest: "sha256:bank"})
	o := runOrder("sea", 1)
	o.CheckpointDir = dir
	k.send(o)
	k.expect(Stage{Attempt: firstAttempt, Stage: StageDenoise})
	return k
}

// orderCheckpoint sends a checkpoint order, and waits until the runner has handled it.
func (k *fakeKeeper) orderCheckpoint(atStep int, hold bool) {
	k.t.Helper()
	k.send(CheckpointOrder{Attempt: firstAttempt, AtStep: atStep, Hold: hold})
	k.sync()
}

// sync returns once the runner has read all earlier messages. It sends an order that the runner must refuse, because
// another is already queued, and waits for the refusal.
func (k *fakeKeeper) sync() {
	k.t.Helper()
	k.probes++
	k.send(runOrder("announced", 1)) // accepted the first time, and stale afterwards
	k.send(runOrder("probe", k.probes))
	k.expect(Failure{Attempt: Attempt{"probe", k.probes}, Error: Error{Class: ClassBusy, Retryable: true,
		Message: `gang "sea" is running and gang "announced" is queued; a runner queues only one run`}})
}

func (k *fakeKeeper) expectShard(step int) {
	k.t.Helper()
	k.conn.SetReceiveDeadline(time.Now().Add(testTimeout))
	m, err := k.conn.Receive()
	c, is := m.(Checkpoint)
	if err != nil || !is || c.I != step || c.Attempt != firstAttempt {
		k.t.Fatalf("the runner sent %+v, %v; want the shard of step %d", m, err, step)
	}
	state, err := Shard{Path: c.Path, SHA256: c.SHA256, Bytes: c.Bytes}.Read()
	if err != nil || len(state) != 1 || int(state[0]) != step {
		k.t.Errorf("the shard of step %d holds %v, %v", step, state, err)
	}
}

func TestSave_WritesShardAtOrderedStep(t *testing.T) {
	r := newSteppedRun()
	k := r.start(t, t.TempDir())
	k.orderCheckpoint(2, false)
	k.send(CheckpointOrder{Attempt: Attempt{"sea", 2}, AtStep: 1}) // for another attempt
	k.sync()
	r.step(t, 1)
	r.step(t, 2)
	k.expectShard(2)
	r.step(t, 3)
	k.orderCheckpoint(5, false)
	k.orderCheckpoint(4, false) // replaces the previous order
	r.step(t, 4)
	r.step(t, 5)
	close(r.steps)
	k.expectShard(4) // even if the run ends immediately
	k.expect(Result{Attempt: firstAttempt})
}

func TestSave_LateOrderReportsTheCompletedSteps(t *testing.T) {
	r := newSteppedRun()
	k := r.start(t, t.TempDir())
	r.step(t, 1)
	r.step(t, 2)
	for _, at := range []int{1, 2} {
		k.send(CheckpointOrder{Attempt: firstAttempt, AtStep: at, Hold: true})
		k.expect(Checkpoint{Attempt: firstAttempt, I: 2})
	}
	r.step(t, 3) // the rank does not hold
	k.orderCheckpoint(4, false)
	r.step(t, 4)
	k.expectShard(4)
	k.orderCheckpoint(4, false) // a duplicate, which was already answered
	r.step(t, 5)
	close(r.steps)
	k.expect(Result{Attempt: firstAttempt})
}

func TestSave_PausesRankUntilNewerOrder(t *testing.T) {
	r := newSteppedRun()
	k := r.start(t, t.TempDir())
	k.orderCheckpoint(1, true)
	r.steps <- 1
	k.expectShard(1)
	k.orderCheckpoint(1, true) // a duplicate, so the rank keeps holding
	select {
	case err := <-r.saved:
		t.Fatalf("the rank does not hold: %v", err)
	default:
	}
	k.orderCheckpoint(1, false)
	r.expectSaveReturns(t)
	k.orderCheckpoint(2, true)
	r.steps <- 2
	k.expectShard(2)
	k.orderCheckpoint(3, true)
	r.expectSaveReturns(t)
	r.steps <- 3
	k.expectShard(3)
	k.send(Cancel{firstAttempt})
	k.expect(Failure{Attempt: firstAttempt, Error: Error{Class: ClassCancelled, Message: ErrCancelled.Error()}})
	if err := <-r.saved; !errors.Is(err, ErrCancelled) {
		t.Errorf("Save returned %v", err)
	}
}

// A full disk fails the checkpoint, but not the run.
func TestSave_FailedWriteDoesNotFailTheRun(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	r := newSteppedRun()
	k := r.start(t, filepath.Join(file, "no-directory"))
	k.orderCheckpoint(1, false)
	r.step(t, 1)
	k.expect(Checkpoint{Attempt: firstAttempt, I: 1})
	k.orderCheckpoint(2, false)
	r.step(t, 2)
	close(r.steps)
	k.expect(Checkpoint{Attempt: firstAttempt, I: 2})
	k.expect(Result{Attempt: firstAttempt})
}

// stuckDisk blocks the write of a shard until release is called, by making its .partial file a pipe without a reader.
func stuckDisk(t *testing.T, step int) (dir string, release func()) {
	t.Helper()
	dir = t.TempDir()
	o := Order{Attempt: firstAttempt, CheckpointDir: dir}
	pipe := o.shardPath(step) + ".partial"
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	return dir, func() {
		reader, err := os.OpenFile(pipe, os.O_RDONLY, 0)
		if err != nil {
			t.Error(err)
			return
		}
		reader.Close()
	}
}

// A cancel does not wait for the disk, and nothing is reported about the run after it has ended.
func TestSave_CancelAbandonsPendingShards(t *testing.T) {
	r := newSteppedRun()
	dir, release := stuckDisk(t, 1)
	k := r.start(t, dir)
	k.orderCheckpoint(1, false)
	r.step(t, 1)
	k.send(Cancel{firstAttempt})
	k.expect(Failure{Attempt: firstAttempt, Error: Error{Class: ClassCancelled, Message: ErrCancelled.Error()}})
	release()
	k.expect(Stage{Attempt: Attempt{"announced", 1}, Stage: StageDenoise})
	k.send(Drain{})
	close(r.steps)
	k.expect(Result{Attempt: Attempt{"announced", 1}})
	if err := k.awaitExit(); err != nil {
		t.Error(err)
	}
}

// The run's result waits for its shards, and at most maxWriting shards are written concurrently.
func TestSave_BlocksOnASlowDisk(t *testing.T) {
	reports := make(chan Message, 8)
	s := newSaver(Order{Attempt: firstAttempt}, make(chan struct{}, 1), func(m Message) { reports <- m })
	dir, release := stuckDisk(t, 1)
	s.order.CheckpointDir = dir
	state := func() []byte { return []byte{1} }
	s.handleOrder(CheckpointOrder{Attempt: firstAttempt, AtStep: 1})
	if err := s.Save(t.Context(), 1, state); err != nil {
		t.Fatal(err)
	}
	s.handleOrder(CheckpointOrder{Attempt: firstAttempt, AtStep: 2})
	full := errors.New("impatient")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(full)
	if err := s.Save(ctx, 2, state); !errors.Is(err, full) {
		t.Errorf("Save with no free write slot = %v, want it to block until canceled", err)
	}
	done := make(chan struct{})
	go func() {
		s.flush(t.Context())
		close(done)
	}()
	release()
	<-done
	if len(reports) != 1 {
		t.Errorf("%d reports when the run ended, want one", len(reports))
	}
	s.order.CheckpointDir = t.TempDir()
	s.write(2, state())
	if left, err := os.ReadDir(s.order.CheckpointDir); err != nil || len(left) != 0 || len(reports) != 1 {
		t.Errorf("a shard that came too late left %v (%v) and %d reports", left, err, len(reports)-1)
	}
}

func TestShard_ReadRejectsCorruptFiles(t *testing.T) {
	o := Order{Attempt: Attempt{"a/b", 2}, Rank: 3, CheckpointDir: filepath.Join(t.TempDir(), "new")}
	c, err := o.WriteShard(7, []byte("latents"))
	if err != nil {
		t.Fatal(err)
	}
	if files, _ := os.ReadDir(o.CheckpointDir); len(files) != 1 || filepath.Join(o.CheckpointDir, files[0].Name()) != c.Path {
		t.Errorf("the directory holds %v, want %s alone", files, c.Path)
	}
	shard := Shard{Rank: 3, Path: c.Path, SHA256: c.SHA256, Bytes: c.Bytes}
	if got, err := shard.Read(); err != nil || string(got) != "latents" {
		t.Errorf("read %q, %v", got, err)
	}
	for content, wantErr := range map[string]string{"latent": "6 bytes", "latentz": "its sha256 is"} {
		if err := os.WriteFile(c.Path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := shard.Read(); err == nil || !strings.Contains(err.Error(), wantErr) {
			t.Errorf("%q: %v, want an error with %q", content, err, wantErr)
		}
	}
	os.Remove(c.Path)
	if _, err := shard.Read(); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Read of a missing file = %v, want ErrNotExist", err)
	}
}

package gangrun

import (
	"bytes"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/node/runner"
)

func TestEveryStepResumesToTheSameVideo(t *testing.T) {
	testEveryStepResumesToTheSameVideo(t, fakeTorch)
}

func testEveryStepResumesToTheSameVideo(t *testing.T, torch torchEnv) {
	l := openLane(t, torch)
	uninterrupted := l.render(l.newOrder(1))
	if uninterrupted.video == "" || uninterrupted.crcs[steps] == 0 {
		t.Fatalf("the uninterrupted run returned %+v, want a video and a CRC of the last step", uninterrupted)
	}
	shards := l.collectShards(l.newOrder(2))
	if held := l.awaitOutcome(); held.video != uninterrupted.video {
		t.Error("pausing a run at each step changes its video")
	}
	fresh := openLane(t, torch) // resuming must not depend on a warm runner's memory
	for i := 1; i <= steps; i++ {
		order := fresh.newOrder(i)
		order.Resume = &runner.Resume{Step: i, Shards: []runner.Shard{shards[i]}}
		resumed := fresh.render(order)
		if resumed.video != uninterrupted.video {
			t.Errorf("resuming after step %d changes the video", i)
		}
		for j, crc := range resumed.crcs {
			if want := uninterrupted.crcs[j]; j > i && crc != want || j <= i && crc != 0 {
				t.Errorf("resumed after step %d: step %d has the CRC %d, want %d", i, j, crc, want)
			}
		}
	}
}

func TestResume_WorksAtAnotherWorldSize(t *testing.T) {
	l := openLane(t, fakeTorch)
	uninterrupted := l.render(l.newOrder(1))
	const step = 3
	var shards []runner.Shard
	for rank := range 2 {
		l := openLane(t, fakeTorch) // a lane of a multi-rank gang serves only one run
		all := l.collectShards(asRank(l.newOrder(1), rank, 2))
		if rank == 0 && l.awaitOutcome().video != uninterrupted.video {
			t.Error("the video on two ranks differs from that on one rank")
		}
		shards = append(shards, all[step])
	}
	for _, world := range []int{1, 3} {
		for rank := range world {
			l := openLane(t, fakeTorch)
			order := asRank(l.newOrder(1), rank, world)
			order.Resume = &runner.Resume{Step: step, Shards: shards}
			got := l.render(order)
			if rank == 0 && got.video != uninterrupted.video || got.crcs[steps] != uninterrupted.crcs[steps] {
				t.Errorf("the result differs after resuming as rank %d of %d", rank, world)
			}
		}
	}
}

func TestResume_RedistributesPerRankState(t *testing.T) {
	open := func() *lane {
		l := connect(t, scriptCommand(t, fakeTorch, "testdata/loop.py"))
		receiveUntil[runner.Ready](l)
		return l
	}
	l := open()
	uninterrupted := l.render(l.newOrder(1)).video
	var shards []runner.Shard
	for rank := range 3 {
		shards = append([]runner.Shard{l.collectShards(asRank(l.newOrder(2+rank), rank, 3))[2]}, shards...) // in reverse order
		l.awaitOutcome()
	}
	var parts string
	for rank := range 2 {
		order := asRank(l.newOrder(5+rank), rank, 2)
		order.Resume = &runner.Resume{Step: 2, Shards: shards}
		parts += l.render(order).video
	}
	if parts != uninterrupted || parts == "" {
		t.Errorf("resuming three ranks on two gave\n%s, want\n%s", parts, uninterrupted)
	}
}

func TestAHundredWarmRunsEqualColdOnes(t *testing.T) {
	testAHundredWarmRunsEqualColdOnes(t, fakeTorch)
}

func testAHundredWarmRunsEqualColdOnes(t *testing.T, torch torchEnv) {
	prompts := []string{"a cat", "a dog"}
	var cold [2]outcome
	for i, prompt := range prompts {
		l := openLane(t, torch)
		order := l.newOrder(1)
		order.Params = params(prompt)
		cold[i] = l.render(order)
	}
	if cold[0].video == cold[1].video {
		t.Fatal("two different prompts give the same video")
	}
	l := openLane(t, torch)
	for i := range 100 {
		order := l.newOrder(i + 1)
		order.Params = params(prompts[i%2])
		if l.render(order) != cold[i%2] {
			t.Fatalf("run %d in a reused process differs from a run in a fresh process", i+1)
		}
	}
}

func TestCancel_DoesNotWaitForAStep(t *testing.T) {
	l := openLane(t, fakeTorch)
	want := l.render(l.newOrder(1))
	for i, what := range []string{"sleep", "compute", "swallow"} {
		order := l.newOrder(2 + 2*i)
		order.Params = params(what + " in step 3")
		l.send(order)
		l.awaitLog("asleep")
		l.send(runner.Cancel{Attempt: order.Attempt})
		if f := l.awaitFailure(); f.Class != runner.ClassCancelled || f.Attempt != order.Attempt {
			t.Errorf("%s: the run ended with %+v, want a cancellation", what, f)
		}
		if l.render(l.newOrder(3+2*i)) != want {
			t.Errorf("%s: the cancellation changed the result of the process's next run", what)
		}
	}
}

func TestCancel_WhileHoldingAtACheckpoint(t *testing.T) {
	l := openLane(t, fakeTorch)
	order, next := l.newOrder(1), l.newOrder(2)
	l.startWithCheckpoint(order, 1, true)
	receiveUntil[runner.Checkpoint](l)
	l.send(next)
	l.send(runner.Cancel{Attempt: next.Attempt}) // cancel the second run while it is still queued
	if f := l.awaitFailure(); f.Class != runner.ClassCancelled || f.Attempt != next.Attempt {
		t.Errorf("the queued run ended with %+v, want a cancellation", f)
	}
	l.send(runner.Cancel{Attempt: next.Attempt}) // stale, because that run has ended
	l.send(runner.Cancel{Attempt: order.Attempt})
	if f := l.awaitFailure(); f.Class != runner.ClassCancelled || f.Attempt != order.Attempt {
		t.Errorf("the paused run ended with %+v, want a cancellation", f)
	}
}

func TestCheckpointOrders(t *testing.T) {
	l := openLane(t, fakeTorch)
	order := l.newOrder(1)
	request := func(step int, hold bool) {
		l.send(runner.CheckpointOrder{Attempt: order.Attempt, AtStep: step, Hold: hold})
	}
	expect := func(what string, step int, path bool) {
		t.Helper()
		if c, _ := receiveUntil[runner.Checkpoint](l); c.I != step || (c.Path != "") != path {
			t.Errorf("%s: the response is %+v, want step %d, with a file: %v", what, c, step, path)
		}
	}
	l.startWithCheckpoint(order, 3, true)
	expect("an order for a future step", 3, true)
	request(3, true) // the run is paused at this step, and the shard exists, so there is no response
	request(5, true) // this releases the run, and the response shows that it was paused until now
	expect("an order for a later step while paused", 5, true)
	request(2, false)
	expect("an order for a past step", 5, false)
	if _, rest := receiveUntil[runner.Result](l); len(rest) == 0 {
		t.Error("the run did not continue after a checkpoint order without Hold")
	}
}

func TestCheckpoint_WriteFailureDoesNotEndTheRun(t *testing.T) {
	l := openLane(t, fakeTorch)
	order := l.newOrder(1)
	order.CheckpointDir = filepath.Join(l.dir, "file")
	if err := os.WriteFile(order.CheckpointDir, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	l.startWithCheckpoint(order, 2, true)
	if c, _ := receiveUntil[runner.Checkpoint](l); c.I != 2 || c.Path != "" {
		t.Errorf("the response is %+v, want step 2 without a file", c)
	}
	l.awaitLog("no checkpoint of step 2")
	l.send(runner.CheckpointOrder{Attempt: order.Attempt, AtStep: steps + 1})
	receiveUntil[runner.Result](l)
}

func TestResume_RejectsInvalidShards(t *testing.T) {
	l := openLane(t, fakeTorch)
	good := l.collectShards(l.newOrder(1))[4]
	l.awaitOutcome()
	data, err := os.ReadFile(good.Path)
	if err != nil {
		t.Fatal(err)
	}
	// forged returns a shard with the given content and a matching size and checksum, as if a rank had written it.
	forged := func(content []byte) runner.Shard {
		return shardOf(t, filepath.Join(t.TempDir(), "shard"), content)
	}
	changed := func(old, new string) runner.Shard {
		return forged(bytes.Replace(data, []byte(old), []byte(new), 1))
	}
	truncated := forged(data[:len(data)/2])
	truncated.SHA256 = good.SHA256
	truncated.Bytes = good.Bytes
	damaged := changed(`"step": 4`, `"step": 5`)
	damaged.SHA256 = good.SHA256
	missing := good
	missing.Path += ".gone"
	for i, c := range []struct {
		name        string
		shard       runner.Shard
		step        int
		prompt      string
		wantMessage string
	}{
		{name: "truncated", shard: truncated, wantMessage: "bytes, want"},
		{name: "damaged", shard: damaged, wantMessage: "sha256"},
		{name: "missing", shard: missing, wantMessage: "No such file"},
		{name: "from a different step", shard: good, step: 3, wantMessage: "from step 4"},
		{name: "from different params", shard: good, prompt: "a dog", wantMessage: "sha256 of params"},
		{name: "from a different model", shard: changed("wan@1", "wan@2"), wantMessage: "model: 'wan@2', not 'wan@1'"},
		{name: "truncated, with a matching checksum", shard: forged(data[:20]), wantMessage: "cannot be read"},
		{name: "not a shard file", shard: forged([]byte("a letter to the editor")), wantMessage: "format"},
		{name: "empty", shard: forged(nil), wantMessage: "cannot be read"},
		{name: "with an unknown kind of data", shard: changed(`"kind": "dict"`, `"kind": "code"`), wantMessage: "unknown kind 'code'"},
	} {
		order := l.newOrder(i + 2)
		order.Resume = &runner.Resume{Step: 4, Shards: []runner.Shard{c.shard}}
		if c.step != 0 {
			order.Resume.Step = c.step
		}
		if c.prompt != "" {
			order.Params = params(c.prompt)
		}
		l.send(order)
		if f := l.awaitFailure(); f.Class != "bad_checkpoint" || f.Retryable || !strings.Contains(f.Message, c.wantMessage) {
			t.Errorf("%s: the run ended with %+v, want bad_checkpoint, and %q in it", c.name, f, c.wantMessage)
		}
	}
}

func TestCheckpointRoundTrip(t *testing.T) {
	testCheckpointRoundTrip(t, fakeTorch)
}

func testCheckpointRoundTrip(t *testing.T, torch torchEnv) {
	out, err := scriptCommand(t, torch, "testdata/roundtrip.py", filepath.Join(t.TempDir(), "shard")).CombinedOutput()
	if err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestRunner_ClassifiesErrors(t *testing.T) {
	l := openLane(t, fakeTorch)
	for i, c := range []struct {
		prompt, class string
		world         int
		retryable     bool
	}{
		{prompt: "exhaust memory in step 2", class: "out_of_memory"},
		{prompt: "exhaust memory in step 2", class: "out_of_memory", retryable: true}, // retryable, because the first run may have leaked memory
		{prompt: "lose a peer in step 2", class: runner.ClassPeerLost, world: 2, retryable: true},
		{prompt: "lose a peer in step 2", class: runner.ClassInternal},
		{prompt: "overflow in step 2", class: "not_finite"},
	} {
		order := asRank(l.newOrder(i+1), 0, max(c.world, 1))
		order.Params = params(c.prompt)
		l.send(order)
		if f := l.awaitFailure(); f.Class != c.class || f.Retryable != c.retryable {
			t.Errorf("%q: the run ended with %+v, want %s, retryable: %v", c.prompt, f, c.class, c.retryable)
		}
	}
	order := l.newOrder(9)
	order.Params = []byte(`{"promt": "a cat"}`)
	l.send(order)
	if f := l.awaitFailure(); f.Class != "bad_params" || !strings.Contains(f.Message, "there is no promt") {
		t.Errorf("unknown params: the run ended with %+v, want bad_params", f)
	}
	order = l.newOrder(10)
	order.Params = params("break the GPU in step 2")
	l.send(order)
	if f := l.awaitFailure(); f.Class != "device_failed" || !f.Retryable {
		t.Errorf("after a GPU failure, the run ended with %+v, want a retryable device_failed", f)
	}
	if code := l.awaitExit(); code != 1 {
		t.Errorf("after a GPU failure, the exit code is %d, want 1, because the process can no longer use CUDA", code)
	}
}

func TestRunner_ExitsAfterALoadFailure(t *testing.T) {
	cmd := renderCommand(t, fakeTorch)
	cmd.Env = append(cmd.Env, "WAN_MODEL=missing")
	l := connect(t, cmd)
	f := l.awaitFailure()
	if f.Class != runner.ClassLoad || f.Attempt != (runner.Attempt{}) || !strings.Contains(f.Message, "no model missing") {
		t.Errorf("the runner reported %+v, want a load failure that belongs to no attempt", f)
	}
	if code := l.awaitExit(); code != 1 {
		t.Errorf("exit code %d, want 1", code)
	}
}

func TestDrain_LetsTheCurrentRunFinish(t *testing.T) {
	l := openLane(t, fakeTorch)
	order := l.newOrder(1)
	l.startWithCheckpoint(order, 2, true)
	receiveUntil[runner.Checkpoint](l)
	l.send(l.newOrder(2))
	l.send(l.newOrder(3))
	if f := l.awaitFailure(); f.Class != runner.ClassBusy || f.Number != 3 {
		t.Errorf("the third order failed with %+v, want the busy class", f)
	}
	l.send(runner.Drain{})
	if f := l.awaitFailure(); f.Class != runner.ClassDraining || f.Number != 2 {
		t.Errorf("the queued order failed with %+v, want the draining class", f)
	}
	l.send(runner.CheckpointOrder{Attempt: order.Attempt, AtStep: steps})
	receiveUntil[runner.Result](l)
	if code := l.awaitExit(); code != 0 {
		t.Errorf("exit code %d, want 0", code)
	}
}

func TestRunner_ExitsWhenItsKeeperDisconnects(t *testing.T) {
	l := openLane(t, fakeTorch)
	order := l.newOrder(1)
	order.Params = params("sleep in step 2")
	l.send(order)
	l.awaitLog("asleep")
	l.conn.Close()
	if code := l.awaitExit(); code != 1 {
		t.Errorf("exit code %d, want 1", code)
	}
}

func TestRunner_ExitsOnAnInvalidMessage(t *testing.T) {
	for name, c := range map[string]struct{ line, wantMessage string }{
		"too long":       {line: strings.Repeat("x", runner.MaxLine) + "\n", wantMessage: "a line of more than 1048576 bytes"},
		"not JSON":       {line: "run\n", wantMessage: "invalid JSON"},
		"not an object":  {line: "[1]\n", wantMessage: "JSON object"},
		"unknown type":   {line: `{"type": "dance"}` + "\n", wantMessage: "unknown type 'dance'"},
		"without a gang": {line: `{"type": "cancel"}` + "\n", wantMessage: "message 'cancel'"},
		"half a line":    {line: `{"type": "dr`, wantMessage: "invalid JSON"},
	} {
		t.Run(name, func(t *testing.T) {
			l := &lane{t: t, stderr: make(chan string, 1<<16), exit: make(chan error, 1)}
			socket := filepath.Join(t.TempDir(), "rank.sock")
			listener, err := net.Listen("unix", socket)
			if err != nil {
				t.Fatal(err)
			}
			defer listener.Close()
			l.start(renderCommand(t, fakeTorch), socket)
			conn, err := listener.Accept()
			if err != nil {
				t.Fatal(err)
			}
			go func() {
				discard(conn)
				conn.Close()
			}()
			if _, err := conn.Write([]byte(c.line)); err != nil {
				t.Fatal(err)
			}
			if err := conn.(*net.UnixConn).CloseWrite(); err != nil && !errors.Is(err, net.ErrClosed) { // the runner may have hung up already
				t.Fatal(err)
			}
			l.awaitLog(c.wantMessage)
			if code := l.awaitExit(); code != 1 {
				t.Errorf("exit code %d, want 1", code)
			}
		})
	}
}

func TestStandalone(t *testing.T) {
	testStandalone(t, fakeTorch)
}

func testStandalone(t *testing.T, torch torchEnv) {
	dir := t.TempDir()
	video := func(args ...string) []byte {
		t.Helper()
		args = append(args, "--out", dir, "--params", string(params("a cat")))
		if out, err := renderCommand(t, torch, args...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
		data, err := os.ReadFile(filepath.Join(dir, "video.mp4"))
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	whole := video("--checkpoint-at", "4")
	if resumed := video("--resume", filepath.Join(dir, "attempt-1-step-0004-rank-000.gangrun")); !bytes.Equal(whole, resumed) {
		t.Error("the resumed run's video differs from the uninterrupted run's")
	}
}

func TestStandalone_MissingShard(t *testing.T) {
	out, err := renderCommand(t, fakeTorch, "--resume", "nowhere").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "nowhere cannot be read") || strings.Contains(string(out), "Traceback") {
		t.Errorf("resuming from a missing file returned %v, want a short error without a traceback:\n%s", err, out)
	}
}

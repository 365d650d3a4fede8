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
	testEveryStepResumesToTheSameVideo(t, imitated)
}

func testEveryStepResumesToTheSameVideo(t *testing.T, torch torch) {
	l := openLane(t, torch)
	undisturbed := l.render(l.order(1))
	if undisturbed.video == "" || undisturbed.crcs[steps] == 0 {
		t.Fatalf("the undisturbed run gives %+v", undisturbed)
	}
	shards := l.shards(l.order(2))
	if held := l.finish(); held.video != undisturbed.video {
		t.Error("a run that was held at each step gives another video")
	}
	fresh := openLane(t, torch) // resuming must not depend on a warm runner's memory
	for i := 1; i <= steps; i++ {
		order := fresh.order(i)
		order.Resume = &runner.Resume{Step: i, Shards: []runner.Shard{shards[i]}}
		resumed := fresh.render(order)
		if resumed.video != undisturbed.video {
			t.Errorf("resumed after step %d: another video", i)
		}
		for j, crc := range resumed.crcs {
			if want := undisturbed.crcs[j]; j > i && crc != want || j <= i && crc != 0 {
				t.Errorf("resumed after step %d: step %d has the CRC %d, want %d", i, j, crc, want)
			}
		}
	}
}

func TestAnotherWorldSizeResumes(t *testing.T) {
	l := openLane(t, imitated)
	undisturbed := l.render(l.order(1))
	const step = 3
	var shards []runner.Shard
	for rank := range 2 {
		l := openLane(t, imitated) // a lane of a wide gang serves one run
		all := l.shards(asRank(l.order(1), rank, 2))
		if rank == 0 && l.finish().video != undisturbed.video {
			t.Error("two ranks give another video than one")
		}
		shards = append(shards, all[step])
	}
	for _, world := range []int{1, 3} {
		for rank := range world {
			l := openLane(t, imitated)
			order := asRank(l.order(1), rank, world)
			order.Resume = &runner.Resume{Step: step, Shards: shards}
			got := l.render(order)
			if rank == 0 && got.video != undisturbed.video || got.crcs[steps] != undisturbed.crcs[steps] {
				t.Errorf("resumed by rank %d of %d: another result", rank, world)
			}
		}
	}
}

func TestRanksWithDifferentPartsResume(t *testing.T) {
	open := func() *lane {
		l := connect(t, script(t, imitated, "testdata/loop.py"))
		until[runner.Ready](l)
		return l
	}
	l := open()
	undisturbed := l.render(l.order(1)).video
	var shards []runner.Shard
	for rank := range 3 {
		shards = append([]runner.Shard{l.shards(asRank(l.order(2+rank), rank, 3))[2]}, shards...) // in reverse order
		l.finish()
	}
	var parts string
	for rank := range 2 {
		order := asRank(l.order(5+rank), rank, 2)
		order.Resume = &runner.Resume{Step: 2, Shards: shards}
		parts += l.render(order).video
	}
	if parts != undisturbed || parts == "" {
		t.Errorf("resuming three ranks on two gave\n%s, want\n%s", parts, undisturbed)
	}
}

func TestAHundredWarmRunsEqualColdOnes(t *testing.T) {
	testAHundredWarmRunsEqualColdOnes(t, imitated)
}

func testAHundredWarmRunsEqualColdOnes(t *testing.T, torch torch) {
	prompts := []string{"a cat", "a dog"}
	var cold [2]outcome
	for i, prompt := range prompts {
		l := openLane(t, torch)
		order := l.order(1)
		order.Params = params(prompt)
		cold[i] = l.render(order)
	}
	if cold[0].video == cold[1].video {
		t.Fatal("two prompts give one video")
	}
	l := openLane(t, torch)
	for i := range 100 {
		order := l.order(i + 1)
		order.Params = params(prompts[i%2])
		if l.render(order) != cold[i%2] {
			t.Fatalf("run %d in one process differs from a cold one", i+1)
		}
	}
}

func TestCancelDoesNotWaitForAStep(t *testing.T) {
	l := openLane(t, imitated)
	want := l.render(l.order(1))
	for i, what := range []string{"sleep", "compute", "swallow"} {
		order := l.order(2 + 2*i)
		order.Params = params(what + " in step 3")
		l.send(order)
		l.await("asleep")
		l.send(runner.Cancel{Attempt: order.Attempt})
		if f := l.failure(); f.Class != runner.ClassCancelled || f.Attempt != order.Attempt {
			t.Errorf("%s: the run ended with %+v", what, f)
		}
		if l.render(l.order(3+2*i)) != want {
			t.Errorf("%s: the next run in the process gives another result", what)
		}
	}
}

func TestCancel_WhileHoldingAtACheckpoint(t *testing.T) {
	l := openLane(t, imitated)
	order, next := l.order(1), l.order(2)
	l.startWithCheckpoint(order, 1, true)
	until[runner.Checkpoint](l)
	l.send(next)
	l.send(runner.Cancel{Attempt: next.Attempt}) // while it is still queued
	if f := l.failure(); f.Class != runner.ClassCancelled || f.Attempt != next.Attempt {
		t.Errorf("the announced run ended with %+v", f)
	}
	l.send(runner.Cancel{Attempt: next.Attempt}) // stale, because that run has ended
	l.send(runner.Cancel{Attempt: order.Attempt})
	if f := l.failure(); f.Class != runner.ClassCancelled || f.Attempt != order.Attempt {
		t.Errorf("the run that held ended with %+v", f)
	}
}

func TestCheckpointOrders(t *testing.T) {
	l := openLane(t, imitated)
	order := l.order(1)
	request := func(step int, hold bool) {
		l.send(runner.CheckpointOrder{Attempt: order.Attempt, AtStep: step, Hold: hold})
	}
	expect := func(what string, step int, path bool) {
		t.Helper()
		if c, _ := until[runner.Checkpoint](l); c.I != step || (c.Path != "") != path {
			t.Errorf("%s: the answer is %+v, want step %d, with a file: %v", what, c, step, path)
		}
	}
	l.startWithCheckpoint(order, 3, true)
	expect("a step ahead", 3, true)
	request(3, true) // the step at which it holds: the shard exists, so there is no response
	request(5, true) // releases it, which shows that it held until now
	expect("a later step", 5, true)
	request(2, false)
	expect("a step long past", 5, false)
	if _, rest := until[runner.Result](l); len(rest) == 0 {
		t.Error("the run did not go on after an order that does not ask it to hold")
	}
}

func TestCheckpoint_WriteFailureDoesNotEndTheRun(t *testing.T) {
	l := openLane(t, imitated)
	order := l.order(1)
	order.CheckpointDir = filepath.Join(l.dir, "file")
	if err := os.WriteFile(order.CheckpointDir, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	l.startWithCheckpoint(order, 2, true)
	if c, _ := until[runner.Checkpoint](l); c.I != 2 || c.Path != "" {
		t.Errorf("the answer is %+v, want step 2 without a file", c)
	}
	l.await("no checkpoint of step 2")
	l.send(runner.CheckpointOrder{Attempt: order.Attempt, AtStep: steps + 1})
	until[runner.Result](l)
}

func TestResume_RejectsInvalidShards(t *testing.T) {
	l := openLane(t, imitated)
	good := l.shards(l.order(1))[4]
	l.finish()
	data, err := os.ReadFile(good.Path)
	if err != nil {
		t.Fatal(err)
	}
	// forged returns a shard with other content but a correct size and checksum, as if a rank had written it.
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
		{name: "of another step", shard: good, step: 3, wantMessage: "from step 4"},
		{name: "of other params", shard: good, prompt: "a dog", wantMessage: "sha256 of params"},
		{name: "of another model", shard: changed("wan@1", "wan@2"), wantMessage: "model: 'wan@2', not 'wan@1'"},
		{name: "half written, and reported so", shard: forged(data[:20]), wantMessage: "cannot be read"},
		{name: "no shard", shard: forged([]byte("a letter to the editor")), wantMessage: "format"},
		{name: "empty", shard: forged(nil), wantMessage: "cannot be read"},
		{name: "with an unknown kind of data", shard: changed(`"kind": "dict"`, `"kind": "code"`), wantMessage: "unknown kind 'code'"},
	} {
		order := l.order(i + 2)
		order.Resume = &runner.Resume{Step: 4, Shards: []runner.Shard{c.shard}}
		if c.step != 0 {
			order.Resume.Step = c.step
		}
		if c.prompt != "" {
			order.Params = params(c.prompt)
		}
		l.send(order)
		if f := l.failure(); f.Class != "bad_checkpoint" || f.Retryable || !strings.Contains(f.Message, c.wantMessage) {
			t.Errorf("%s: the run ended with %+v, want bad_checkpoint, and %q in it", c.name, f, c.wantMessage)
		}
	}
}

func TestCheckpointRoundTrip(t *testing.T) {
	testCheckpointRoundTrip(t, imitated)
}

func testCheckpointRoundTrip(t *testing.T, torch torch) {
	out, err := script(t, torch, "testdata/roundtrip.py", filepath.Join(t.TempDir(), "shard")).CombinedOutput()
	if err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestErrorsAreClassified(t *testing.T) {
	l := openLane(t, imitated)
	for i, c := range []struct {
		prompt, class string
		world         int
		retryable     bool
	}{
		{prompt: "exhaust memory in step 2", class: "out_of_memory"},
		{prompt: "exhaust memory in step 2", class: "out_of_memory", retryable: true}, // the first run may have leaked memory
		{prompt: "lose a peer in step 2", class: runner.ClassPeerLost, world: 2, retryable: true},
		{prompt: "lose a peer in step 2", class: runner.ClassInternal},
		{prompt: "overflow in step 2", class: "not_finite"},
	} {
		order := asRank(l.order(i+1), 0, max(c.world, 1))
		order.Params = params(c.prompt)
		l.send(order)
		if f := l.failure(); f.Class != c.class || f.Retryable != c.retryable {
			t.Errorf("%q: the run ended with %+v, want %s, retryable: %v", c.prompt, f, c.class, c.retryable)
		}
	}
	order := l.order(9)
	order.Params = []byte(`{"promt": "a cat"}`)
	l.send(order)
	if f := l.failure(); f.Class != "bad_params" || !strings.Contains(f.Message, "there is no promt") {
		t.Errorf("unknown params: the run ended with %+v", f)
	}
	order = l.order(10)
	order.Params = params("break the GPU in step 2")
	l.send(order)
	if f := l.failure(); f.Class != "device_failed" || !f.Retryable {
		t.Errorf("a GPU that fails: the run ended with %+v", f)
	}
	if code := l.end(); code != 1 {
		t.Errorf("a GPU that fails: exit code %d, want 1: CUDA is of no more use to the process", code)
	}
}

func TestLoadFailureEndsTheRunner(t *testing.T) {
	cmd := render(t, imitated)
	cmd.Env = append(cmd.Env, "WAN_MODEL=missing")
	l := connect(t, cmd)
	f := l.failure()
	if f.Class != runner.ClassLoad || f.Attempt != (runner.Attempt{}) || !strings.Contains(f.Message, "no model missing") {
		t.Errorf("the runner said %+v", f)
	}
	if code := l.end(); code != 1 {
		t.Errorf("exit code %d, want 1", code)
	}
}

func TestDrainLetsTheRunEnd(t *testing.T) {
	l := openLane(t, imitated)
	order := l.order(1)
	l.startWithCheckpoint(order, 2, true)
	until[runner.Checkpoint](l)
	l.send(l.order(2))
	l.send(l.order(3))
	if f := l.failure(); f.Class != runner.ClassBusy || f.Number != 3 {
		t.Errorf("the third order got %+v", f)
	}
	l.send(runner.Drain{})
	if f := l.failure(); f.Class != runner.ClassDraining || f.Number != 2 {
		t.Errorf("the announced order got %+v", f)
	}
	l.send(runner.CheckpointOrder{Attempt: order.Attempt, AtStep: steps})
	until[runner.Result](l)
	if code := l.end(); code != 0 {
		t.Errorf("exit code %d, want 0", code)
	}
}

func TestARunnerEndsWithItsKeeper(t *testing.T) {
	l := openLane(t, imitated)
	order := l.order(1)
	order.Params = params("sleep in step 2")
	l.send(order)
	l.await("asleep")
	l.conn.Close()
	if code := l.end(); code != 1 {
		t.Errorf("exit code %d, want 1", code)
	}
}

func TestInvalidMessagesEndTheRunner(t *testing.T) {
	for name, c := range map[string]struct{ line, wantMessage string }{
		"too long":       {line: strings.Repeat("x", runner.MaxLine) + "\n", wantMessage: "a line of more than 1048576 bytes"},
		"no JSON":        {line: "run\n", wantMessage: "invalid JSON"},
		"no object":      {line: "[1]\n", wantMessage: "JSON object"},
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
			l.start(render(t, imitated), socket)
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
			l.await(c.wantMessage)
			if code := l.end(); code != 1 {
				t.Errorf("exit code %d, want 1", code)
			}
		})
	}
}

func TestStandalone(t *testing.T) {
	testStandalone(t, imitated)
}

func testStandalone(t *testing.T, torch torch) {
	dir := t.TempDir()
	video := func(args ...string) []byte {
		t.Helper()
		args = append(args, "--out", dir, "--params", string(params("a cat")))
		if out, err := render(t, torch, args...).CombinedOutput(); err != nil {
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
		t.Error("the resumed run gives another video")
	}
}

func TestStandalone_MissingShard(t *testing.T) {
	out, err := render(t, imitated, "--resume", "nowhere").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "nowhere cannot be read") || strings.Contains(string(out), "Traceback") {
		t.Errorf("resuming from a file that is not there: %v\n%s", err, out)
	}
}

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/node/runner"
)

func quietProgram() *program {
	return &program{joinTimeout: 20 * time.Second, peerTimeout: 20 * time.Second, log: log.New(io.Discard, "", 0)}
}

// shortParams returns the params of a clip that renders quickly. extraFields is JSON text that starts with a comma,
// and adds or overrides fields.
func shortParams(extraFields string) json.RawMessage {
	return json.RawMessage(`{"prompt":"a red ball bounces over a blue sea","seed":7,"steps":6,"frames":5,"width":160,"height":90,"clips":4` + extraFields + `}`)
}

// recorder implements runner.Progress, and records what a rank reports. It saves a checkpoint after step
// checkpointAt, unless that is 0.
type recorder struct {
	order        runner.Order
	checkpointAt int
	hold         bool // at checkpointAt, block until the run ends instead of saving

	mu       sync.Mutex
	stages   []string
	steps    []runner.Step
	warnings []runner.Warning
	shards   []runner.Checkpoint
}

func (r *recorder) Stage(stage string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stages = append(r.stages, stage)
}
func (r *recorder) Step(s runner.Step) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.steps = append(r.steps, s)
}
func (r *recorder) Warn(class, message string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.warnings = append(r.warnings, runner.Warning{Class: class, Message: message})
}
func (r *recorder) Save(ctx context.Context, step int, snapshot func() []byte) error {
	if step != r.checkpointAt {
		return context.Cause(ctx)
	}
	if r.hold {
		<-ctx.Done()
		return context.Cause(ctx)
	}
	shard, err := r.order.WriteShard(step, snapshot())
	r.shards = append(r.shards, shard)
	return err
}

// outcome holds the results of a gang's ranks.
type outcome struct {
	results  []runner.Result
	errs     []error
	progress []*recorder
}

// runGang runs all ranks of a gang in this process, and waits for them. change, if not nil, edits each rank's order.
// The ranks save a checkpoint after step checkpointAt, unless that is 0.
func runGang(t *testing.T, ctx context.Context, worldSize int, params json.RawMessage, change func(*runner.Order), checkpointAt int) outcome {
	t.Helper()
	t.Setenv("PATH", "") // without ffmpeg, the runner writes a GIF, which is quick
	orders, err := ordersFor(runner.Attempt{Gang: "sea", Number: 1}, worldSize, params, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	o := outcome{results: make([]runner.Result, worldSize), errs: make([]error, worldSize), progress: make([]*recorder, worldSize)}
	var wg sync.WaitGroup
	for rank := range orders {
		if change != nil {
			change(&orders[rank])
		}
		o.progress[rank] = &recorder{order: orders[rank], checkpointAt: checkpointAt}
		p := quietProgram()
		p.gpuUUID = fmt.Sprint("GPU-", rank)
		wg.Go(func() { o.results[rank], o.errs[rank] = p.Run(ctx, orders[rank], o.progress[rank]) })
	}
	wg.Wait()
	return o
}

// requireVideo requires that all ranks succeeded, and returns the content of rank 0's video.
func (o outcome) requireVideo(t *testing.T) string {
	t.Helper()
	for rank, err := range o.errs {
		if err != nil {
			t.Fatalf("rank %d: %v", rank, err)
		}
		if rank > 0 && o.results[rank] != (runner.Result{}) {
			t.Errorf("rank %d returned the result %+v, but only rank 0 should have one", rank, o.results[rank])
		}
	}
	data, err := os.ReadFile(o.results[0].Path)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestRun_GivesTheSameVideoAtEveryWorldSize(t *testing.T) {
	for _, solver := range []string{"dpmpp_2m", "dpmpp_2m_sde"} {
		var want string
		for _, worldSize := range []int{1, 3} {
			o := runGang(t, t.Context(), worldSize, shortParams(`,"sampler":"`+solver+`"`), nil, 0)
			got := o.requireVideo(t)
			if want == "" {
				want = got
			}
			if got != want {
				t.Errorf("%s: the video at world size %d differs from that at world size 1", solver, worldSize)
			}
			for rank, progress := range o.progress {
				if len(progress.steps) != 6 || progress.steps[5].I != 6 || progress.steps[5].N != 6 || !progress.steps[5].Finite {
					t.Errorf("rank %d of %d reported the steps %+v, want 6 steps that end with finite values", rank, worldSize, progress.steps)
				}
				for i := range progress.steps {
					if progress.steps[i].CRC != o.progress[0].steps[i].CRC {
						t.Errorf("rank %d of %d: the CRC of step %d differs from rank 0's", rank, worldSize, i+1)
					}
				}
			}
			if got := strings.Join(o.progress[0].stages, " "); got != "load encode_text denoise decode write" {
				t.Errorf("rank 0 reported the stages %q, want all five in order", got)
			}
		}
	}
}

// A checkpoint from step 3 on four ranks resumes on a different number of ranks, and gives the same video.
func TestResume_WorksAtAnotherWorldSizeAndRejectsBadCheckpoints(t *testing.T) {
	params := shortParams(`,"sampler":"dpmpp_2m_sde"`)
	first := runGang(t, t.Context(), 4, params, nil, 3)
	want := first.requireVideo(t)
	resume := &runner.Resume{Step: 3}
	for rank, progress := range first.progress {
		if len(progress.shards) != 1 {
			t.Fatalf("rank %d wrote %d shards, want 1", rank, len(progress.shards))
		}
		checkpoint := progress.shards[0]
		resume.Shards = append(resume.Shards, runner.Shard{Rank: rank, Path: checkpoint.Path, SHA256: checkpoint.SHA256, Bytes: checkpoint.Bytes})
	}
	for _, worldSize := range []int{1, 3} {
		second := runGang(t, t.Context(), worldSize, params, func(o *runner.Order) {
			o.Number = 2
			o.Resume = resume
		}, 0)
		if second.requireVideo(t) != want {
			t.Errorf("the video differs after resuming on %d ranks", worldSize)
		}
		if steps := second.progress[0].steps; len(steps) != 3 || steps[0].I != 4 {
			t.Errorf("the run that resumed on %d ranks reported the steps %+v, want steps 4 to 6", worldSize, steps)
		}
	}

	checkRejected := func(caseName string, params json.RawMessage, resume *runner.Resume) {
		t.Helper()
		o := runGang(t, t.Context(), 1, params, func(o *runner.Order) { o.Resume = resume }, 0)
		var runErr *runner.Error
		if !errors.As(o.errs[0], &runErr) || runErr.Class != runner.ClassBadCheckpoint || runErr.Retryable {
			t.Errorf("%s: got %v, want a non-retryable bad_checkpoint", caseName, o.errs[0])
		}
	}
	checkRejected("a checkpoint from a different seed", json.RawMessage(strings.Replace(string(params), `"seed":7`, `"seed":8`, 1)), resume)
	checkRejected("a checkpoint with a missing shard", params, &runner.Resume{Step: 3, Shards: resume.Shards[1:]})
	checkRejected("shards from a different step", params, &runner.Resume{Step: 4, Shards: resume.Shards})
	data, err := os.ReadFile(resume.Shards[0].Path)
	if err != nil {
		t.Fatal(err)
	}
	data[len(data)/2] ^= 1
	if err := os.WriteFile(resume.Shards[0].Path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	checkRejected("a shard with a flipped bit", params, resume)
}

// One rank fails with its own error. The others report a lost peer, which is retryable.
func TestRun_OneFailingRankFailsAllRanks(t *testing.T) {
	o := runGang(t, t.Context(), 3, shortParams(`,"fail":{"rank":2,"step":2,"class":"out_of_memory","retryable":false,"message":"no room"}`), nil, 0)
	var runErr *runner.Error
	if !errors.As(o.errs[2], &runErr) || *runErr != (runner.Error{Class: "out_of_memory", Message: "no room"}) {
		t.Errorf("rank 2 returned %v, want the injected error", o.errs[2])
	}
	for rank := range 2 {
		if !errors.As(o.errs[rank], &runErr) || runErr.Class != runner.ClassPeerLost || !runErr.Retryable {
			t.Errorf("rank %d returned %v, want a retryable peer_lost", rank, o.errs[rank])
		}
	}
	again := runGang(t, t.Context(), 2, shortParams(`,"fail":{"rank":1,"step":2,"attempt":1}`), func(o *runner.Order) { o.Number = 2 }, 0)
	again.requireVideo(t) // attempt 2 succeeds, because the fault applies only to attempt 1
}

// A keeper can make a rank pause after a checkpoint. A paused rank must still notice a lost peer, without waiting for
// its keeper.
func TestRun_PausedRankNoticesALostPeer(t *testing.T) {
	orders, err := ordersFor(runner.Attempt{Gang: "sea", Number: 1}, 2, shortParams(`,"fail":{"rank":1,"step":2}`), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	go quietProgram().Run(ctx, orders[1], &recorder{})
	_, err = quietProgram().Run(ctx, orders[0], &recorder{checkpointAt: 2, hold: true})
	var runErr *runner.Error
	if !errors.As(err, &runErr) || runErr.Class != runner.ClassPeerLost {
		t.Errorf("the paused rank returned %v, want peer_lost", err)
	}
}

func TestParams_RejectsInvalidValues(t *testing.T) {
	for params, wantMessage := range map[string]string{
		`{"prompt":1}`:              "prompt is a number, want a value of type string",
		`{"promt":"x"}`:             `unknown field "promt"`,
		`{"steps":0}`:               "steps is 0, want 1 to 1000",
		`{"frames":100000}`:         "frames is 100000",
		`{"width":641}`:             "even numbers",
		`{"sampler":"euler"}`:       `sampler is "euler"`,
		`{"eta":-1}`:                "eta is -1",
		`{"step_ms":-5}`:            "step_ms is -5",
		`{"fps":0}`:                 "fps is 0",
		`{"seed":-1}`:               "seed",
		`{"fail":{"nowhere":true}}`: "nowhere",
	} {
		_, err := parseParams(json.RawMessage(params))
		var runErr *runner.Error
		if !errors.As(err, &runErr) || runErr.Class != classBadParams || runErr.Retryable || !strings.Contains(runErr.Message, wantMessage) {
			t.Errorf("%s: %v, want an error with %q", params, err, wantMessage)
		}
	}
	o := runGang(t, t.Context(), 6, shortParams(""), nil, 0)
	if err := o.errs[0]; err == nil || !strings.Contains(err.Error(), "5 frames cannot be spread over 6 ranks") {
		t.Errorf("with more ranks than frames: got %v, want an error that says so", err)
	}
}

func TestRunMain_ExitCodes(t *testing.T) {
	t.Setenv(runner.EnvSocket, "")
	for _, c := range []struct {
		args []string
		want int
	}{
		{nil, 2},
		{[]string{"-nonsense"}, 2},
		{[]string{"stray"}, 2},
		{[]string{"-prompt", "a ball", "-world", "0"}, 2},
		{[]string{"-params", "{"}, 2},
		{[]string{"-params", `{"steps":0}`}, 1},
	} {
		if got := runMain(t.Context(), c.args); got != c.want {
			t.Errorf("%q: exit code %d, want %d", c.args, got, c.want)
		}
	}
	dir := t.TempDir()
	args := []string{"-params", string(shortParams("")), "-seed", fmt.Sprint(3), "-world", "2", "-out", dir}
	if got := runMain(t.Context(), args); got != 0 {
		t.Errorf("a standalone run exited with code %d, want 0", got)
	}
	if _, err := os.Stat(filepath.Join(dir, "thumbnail.png")); err != nil {
		t.Error(err)
	}
}

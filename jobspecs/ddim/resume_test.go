package main

import (
	"context"
	"fmt"
	"reflect"
	"sync"
	"testing"

	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/jobspecs/ddim/sampler"
)

// savingRecorder records a rank's state after every step, and also writes a shard unless the run was resumed.
type savingRecorder struct {
	recorder
	shards map[int]runner.Shard // the shard of each step
	states [tinySteps][]byte    // the encoded state after each step that the rank ran
}

func (r *savingRecorder) Save(_ context.Context, step int, snapshot func() []byte) error {
	r.states[step-1] = snapshot()
	if r.order.Resume != nil {
		return nil
	}
	c, err := r.order.WriteShard(step, snapshot())
	r.shards[step] = runner.Shard{Rank: r.order.Rank, Path: c.Path, SHA256: c.SHA256, Bytes: c.Bytes}
	return err
}

// The tiny fixture has frames so small that hundreds of runs are quick. They come from a formula instead of the bank.
const (
	tinyFrames = 16
	tinySteps  = 5
	tinyValues = 12
	tinyClips  = 3
)

// tinySampler replaces run.prepareSampler for the tiny fixture.
func tinySampler(r *run) *sampler.Sampler {
	first, frames := r.frameRange(r.order.Rank)
	s := &sampler.Sampler{Run: r.fingerprint("tiny"), Solver: r.Sampler, Eta: r.Eta, Seed: r.Seed,
		Sigmas: sampler.Schedule(r.Steps), First: first, Reducer: r.reducer, LogPrior: make([]float64, tinyClips)}
	for f := first; f < first+frames; f++ {
		row := make([][]float32, tinyClips)
		for k := range row {
			for i := range tinyValues {
				row[k] = append(row[k], float32((f+1)*(i+3)*(2*k+1)%17)/3)
			}
		}
		s.Clips = append(s.Clips, row)
	}
	return s
}

// runTinyGang runs all ranks. For each step, it returns the latents of all frames and the checkpoint. Comparing only
// the final latents would prove little, because the sampler converges on the same clip from most states.
func runTinyGang(t *testing.T, worldSize int, solver string, dir string, resume *runner.Resume) ([][][]float32, map[int]*runner.Resume) {
	t.Helper()
	params := fmt.Appendf(nil, `{"seed":5,"steps":%d,"frames":%d,"sampler":%q}`, tinySteps, tinyFrames, solver)
	orders, err := ordersFor(runner.Attempt{Gang: "tiny", Number: 1 + worldSize}, worldSize, params, dir)
	if err != nil {
		t.Fatal(err)
	}
	progress := make([]*savingRecorder, worldSize)
	var wg sync.WaitGroup
	for rank, order := range orders {
		order.Resume = resume
		progress[rank] = &savingRecorder{recorder: recorder{order: order}, shards: map[int]runner.Shard{}}
		wg.Go(func() {
			if err := runTinyRank(t.Context(), order, progress[rank]); err != nil {
				t.Errorf("rank %d of %d: %v", rank, worldSize, err)
			}
		})
	}
	wg.Wait()
	if t.Failed() {
		t.FailNow()
	}
	latents := make([][][]float32, tinySteps)
	saved := map[int]*runner.Resume{}
	for rank := range progress {
		for i, encoded := range progress[rank].states {
			if encoded == nil {
				continue
			}
			state, err := sampler.DecodeState(encoded)
			if err != nil {
				t.Fatal(err)
			}
			latents[i] = append(latents[i], state.Latents...)
		}
		for step, shard := range progress[rank].shards {
			if saved[step] == nil {
				saved[step] = &runner.Resume{Step: step}
			}
			saved[step].Shards = append(saved[step].Shards, shard)
		}
	}
	return latents, saved
}

// runTinyRank is like run.execute, without rendering or encoding.
func runTinyRank(ctx context.Context, order runner.Order, progress runner.Progress) error {
	params, err := parseParams(order.Params)
	if err != nil {
		return err
	}
	r := &run{program: quietProgram(), params: params, order: order, progress: progress}
	if err := r.join(ctx); err != nil {
		return err
	}
	defer r.group.Leave()
	state, err := r.restore()
	if err != nil {
		return err
	}
	s := tinySampler(r)
	if state == nil {
		state = s.Start()
	}
	return r.denoise(ctx, s, state)
}

// With either solver, a checkpoint from any step and world size resumes at any other world size with bit-identical results.
func TestResume_IsExactAtEveryStepAndWorldSize(t *testing.T) {
	worldSizes := []int{1, 2, 3, 4, 8, 16}
	for _, solver := range []string{"dpmpp_2m", "dpmpp_2m_sde"} {
		var want [][][]float32
		for _, from := range worldSizes {
			got, saved := runTinyGang(t, from, solver, t.TempDir(), nil)
			if want == nil {
				want = got
			}
			if !reflect.DeepEqual(got, want) {
				t.Errorf("%s: the latents on %d ranks differ from those on one rank", solver, from)
			}
			if len(saved) != tinySteps {
				t.Fatalf("%s: %d ranks saved %d steps, want %d", solver, from, len(saved), tinySteps)
			}
			for step, resume := range saved {
				for _, to := range worldSizes {
					if got, _ := runTinyGang(t, to, solver, t.TempDir(), resume); !reflect.DeepEqual(got[step:], want[step:]) {
						t.Errorf("%s: the latents differ when saved after step %d on %d ranks and resumed on %d", solver, step, from, to)
					}
				}
			}
		}
	}
}

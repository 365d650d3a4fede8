package sampler

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"runtime"

	"golang.org/x/sync/errgroup"
)

// Solver names a method of stepping from one noise scale to the next.
type Solver string

const (
	DPMpp2M    Solver = "dpmpp_2m"     // DPM-Solver++(2M): deterministic given the first noise
	DPMpp2MSDE Solver = "dpmpp_2m_sde" // its stochastic variant, with fresh noise at every step
)

// Reducer sums one vector per frame, over all ranks and in frame order. Each rank passes the vectors of its own
// frames, and gets the sum.
type Reducer interface {
	SumInOrder(ctx context.Context, perFrame [][]float64) ([]float64, error)
}

// Local is the Reducer of a single rank that has all frames.
type Local struct{}

// SumInOrder adds the vectors from the first to the last.
func (Local) SumInOrder(_ context.Context, perFrame [][]float64) ([]float64, error) {
	return SumInOrder(perFrame), nil
}

// SumInOrder adds vectors of equal length from the first to the last. Every Reducer must use this order.
func SumInOrder(perFrame [][]float64) []float64 {
	if len(perFrame) == 0 {
		return nil
	}
	sum := make([]float64, len(perFrame[0]))
	for _, frame := range perFrame {
		for k, v := range frame {
			sum[k] += v
		}
	}
	return sum
}

// Sampler denoises one rank's frames, from pure noise to a clip.
type Sampler struct {
	Run    [32]byte // the run's fingerprint; see State.Run
	Solver Solver
	Eta    float64 // how much noise the SDE solver replaces in a step; 0 is deterministic, and 1 is usual
	Seed   uint64
	Sigmas []float64 // the noise scales, from Schedule

	First    int           // index of this rank's first frame
	LogPrior []float64     // the log of each clip's prior probability
	Clips    [][][]float32 // frames in linear RGB, indexed by this rank's frame and then by clip

	Reducer Reducer
}

// Outcome holds the intermediate values of a step.
type Outcome struct {
	Distances [][]float64 // squared distances, by this rank's frame and then by clip; the input to the reduction
	Total     []float64   // the sum of the distances over all frames, which is equal on all ranks
	Weights   []float64   // the posterior of the clips, derived from Total
}

// CRC returns a checksum of the reduced sum. It is equal on all ranks, unless one of them is faulty.
func (o Outcome) CRC() uint32 { return crc32.Checksum(appendNumbers(nil, o.Total), castagnoli) }

// Digest is a hash of one frame's results in a step.
type Digest [sha256.Size]byte

// Digests returns, for each frame, a hash of everything that this rank computed in the step that produced the state.
func (o Outcome) Digests(state *State) []Digest {
	digests := make([]Digest, len(state.Latents))
	forEachFrame(len(digests), func(f int) {
		bits := appendNumbers(nil, o.Total)
		bits = appendNumbers(bits, o.Distances[f])
		bits = AppendFrame(bits, state.Latents[f])
		bits = AppendFrame(bits, state.Previous[f])
		digests[f] = sha256.Sum256(bits)
	})
	return digests
}

// Start returns the state before the first step: noise at the schedule's first scale.
func (s *Sampler) Start() *State {
	state := &State{Run: s.Run, First: s.First, Latents: make([][]float32, len(s.Clips))}
	for f := range state.Latents {
		x := make([]float32, len(s.Clips[f][0]))
		gaussian(x, s.Seed, 0, s.First+f)
		for i := range x {
			x[i] = float32(float64(x[i]) * s.Sigmas[0])
		}
		state.Latents[f] = x
	}
	return state
}

// Check returns an error that wraps ErrState if the state does not belong to this sampler.
func (s *Sampler) Check(state *State) error {
	switch {
	case state.Run != s.Run:
		return fmt.Errorf("%w: it belongs to a run with other parameters", ErrState)
	case state.Step < 0 || state.Step >= len(s.Sigmas):
		return fmt.Errorf("%w: step %d of %d", ErrState, state.Step, len(s.Sigmas)-1)
	case state.First != s.First || len(state.Latents) != len(s.Clips):
		return fmt.Errorf("%w: it holds frames %d to %d, this rank has %d to %d", ErrState,
			state.First, state.First+len(state.Latents)-1, s.First, s.First+len(s.Clips)-1)
	case (state.Step > 0) != (state.Previous != nil):
		return fmt.Errorf("%w: the solver's history is missing, or comes before the first step", ErrState)
	}
	for f, x := range state.Latents {
		if len(x) != len(s.Clips[f][0]) {
			return fmt.Errorf("%w: frames of %d values, want %d", ErrState, len(x), len(s.Clips[f][0]))
		}
	}
	return nil
}

// Step runs one step, and updates the state in place. After an error, the state is unchanged.
func (s *Sampler) Step(ctx context.Context, state *State) (Outcome, error) {
	distances := s.distances(state)
	total, err := s.Reducer.SumInOrder(ctx, distances)
	if err != nil {
		return Outcome{}, fmt.Errorf("reduce the distances of step %d: %w", state.Step+1, err)
	}
	if len(total) != len(s.LogPrior) {
		return Outcome{}, fmt.Errorf("reduce the distances of step %d: got %d sums for %d clips", state.Step+1, len(total), len(s.LogPrior))
	}
	return s.finishStep(state, distances, total), nil
}

// Repeat is like Step, for a step whose reduced sum is already known.
func (s *Sampler) Repeat(state *State, total []float64) Outcome {
	return s.finishStep(state, s.distances(state), total)
}

// distances returns the squared distance from each of this rank's latents to the same frame of each clip.
func (s *Sampler) distances(state *State) [][]float64 {
	distances := make([][]float64, len(state.Latents))
	forEachFrame(len(distances), func(f int) {
		row := make([]float64, len(s.Clips[f]))
		for k, clip := range s.Clips[f] {
			row[k] = squaredDistance(state.Latents[f], clip)
		}
		distances[f] = row
	})
	return distances
}

// finishStep does the part of a step that follows the reduction. It updates the state in place.
func (s *Sampler) finishStep(state *State, distances [][]float64, total []float64) Outcome {
	weights := posterior(s.LogPrior, total, s.Sigmas[state.Step])
	mix := s.coefficients(state.Step)
	denoised := make([][]float32, len(state.Latents))
	forEachFrame(len(denoised), func(f int) {
		denoised[f] = mean(weights, s.Clips[f])
		var previous []float32
		if state.Previous != nil {
			previous = state.Previous[f]
		}
		s.advance(state.Latents[f], denoised[f], previous, mix, state.Step, state.First+f)
	})
	state.Previous = denoised
	state.Step++
	return Outcome{Distances: distances, Total: total, Weights: weights}
}

// squaredDistance returns the squared distance between two frames. It adds in an order that depends only on their
// length. It keeps four interleaved sums, which the processor can compute in parallel.
func squaredDistance(x, c []float32) float64 {
	var s0, s1, s2, s3 float64 // an array would not stay in registers
	c = c[:len(x)]
	n := len(x) &^ 3
	for i := 0; i < n; i += 4 {
		x, c := x[i:i+4:i+4], c[i:i+4:i+4]
		d0 := float64(x[0]) - float64(c[0])
		d1 := float64(x[1]) - float64(c[1])
		d2 := float64(x[2]) - float64(c[2])
		d3 := float64(x[3]) - float64(c[3])
		s0 += float64(d0 * d0)
		s1 += float64(d1 * d1)
		s2 += float64(d2 * d2)
		s3 += float64(d3 * d3)
	}
	for i := n; i < len(x); i++ {
		d := float64(x[i]) - float64(c[i])
		s0 += float64(d * d)
	}
	return (s0 + s1) + (s2 + s3)
}

// posterior returns each clip's probability, given its prior and its squared distance from the latents at noise scale sigma.
func posterior(logPrior, distance []float64, sigma float64) []float64 {
	w := make([]float64, len(logPrior))
	top := math.Inf(-1)
	for k := range w {
		w[k] = logPrior[k] - distance[k]/(2*sigma*sigma)
		top = math.Max(top, w[k])
	}
	total := 0.0
	for k := range w {
		w[k] = math.Exp(w[k] - top)
		total += w[k]
	}
	for k := range w {
		w[k] /= total
	}
	return w
}

// mean returns sum_k weights[k] clips[k]. It skips clips whose weight is too small to change a pixel.
func mean(weights []float64, clips [][]float32) []float32 {
	const negligible = 1e-12
	out := make([]float32, len(clips[0]))
	n := len(out) &^ 3
	for i := 0; i < n; i += 4 { // four sums at a time stay in registers
		var s0, s1, s2, s3 float64
		for k, w := range weights {
			if w < negligible {
				continue
			}
			c := clips[k][i : i+4 : i+4]
			s0 += float64(w * float64(c[0]))
			s1 += float64(w * float64(c[1]))
			s2 += float64(w * float64(c[2]))
			s3 += float64(w * float64(c[3]))
		}
		out[i] = float32(s0)
		out[i+1] = float32(s1)
		out[i+2] = float32(s2)
		out[i+3] = float32(s3)
	}
	for i := n; i < len(out); i++ {
		sum := 0.0
		for k, w := range weights {
			if w < negligible {
				continue
			}
			sum += float64(w * float64(clips[k][i]))
		}
		out[i] = float32(sum)
	}
	return out
}

func appendNumbers(out []byte, numbers []float64) []byte {
	for _, v := range numbers {
		out = binary.LittleEndian.AppendUint64(out, math.Float64bits(v))
	}
	return out
}

// forEachFrame calls work for 0 to n-1, in parallel on all processors. Frames are independent, so the order does not matter.
func forEachFrame(n int, work func(f int)) {
	var group errgroup.Group
	group.SetLimit(runtime.GOMAXPROCS(0))
	for f := range n {
		group.Go(func() error {
			work(f)
			return nil
		})
	}
	_ = group.Wait() // work returns no errors
}

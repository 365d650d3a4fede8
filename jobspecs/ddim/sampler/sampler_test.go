package sampler

import (
	"errors"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
)

const valuesPerFrame = 48

// newToySampler returns a sampler for small random clips.
func newToySampler(solver Solver, seed uint64, steps, clips, frames int) *Sampler {
	s := &Sampler{Run: [32]byte{1, byte(steps)}, Solver: solver, Eta: 1, Seed: seed, Sigmas: Schedule(steps), Reducer: Local{}}
	for range clips {
		s.LogPrior = append(s.LogPrior, -math.Log(float64(clips)))
	}
	for f := range frames {
		var row [][]float32
		for k := range clips {
			clip := make([]float32, valuesPerFrame)
			gaussian(clip, uint64(k)+99, f, 0)
			row = append(row, clip)
		}
		s.Clips = append(s.Clips, row)
	}
	return s
}

// runToEnd runs the remaining steps, and returns the outcome of the last one.
func runToEnd(t *testing.T, s *Sampler, state *State) Outcome {
	t.Helper()
	var last Outcome
	for state.Step < len(s.Sigmas)-1 {
		var err error
		last, err = s.Step(t.Context(), state)
		if err != nil {
			t.Fatal(err)
		}
		if !state.Finite() {
			t.Fatalf("step %d is not finite", state.Step)
		}
	}
	return last
}

// convergedClip returns the index of the clip to which the latents have converged, or -1.
func convergedClip(s *Sampler, state *State) int {
	for k := range s.LogPrior {
		worst := 0.0
		for f, x := range state.Latents {
			for i := range x {
				worst = math.Max(worst, math.Abs(float64(x[i]-s.Clips[f][k][i])))
			}
		}
		if worst < 1e-3 {
			return k
		}
	}
	return -1
}

// The cases are the published test vectors of Random123 (kat_vectors, philox4x32 10).
func TestPhilox(t *testing.T) {
	const all = math.MaxUint32
	for _, c := range []struct {
		counter [4]uint32
		key     [2]uint32
		want    [4]uint32
	}{
		{[4]uint32{}, [2]uint32{}, [4]uint32{0x6627e8d5, 0xe169c58d, 0xbc57ac4c, 0x9b00dbd8}},
		{[4]uint32{all, all, all, all}, [2]uint32{all, all}, [4]uint32{0x408f276d, 0x41c83b0e, 0xa20bc7c6, 0x6d5451fd}},
		{[4]uint32{0x243f6a88, 0x85a308d3, 0x13198a2e, 0x03707344}, [2]uint32{0xa4093822, 0x299f31d0}, [4]uint32{0xd16cfe09, 0x94fdcceb, 0x5001e420, 0x24126ea1}},
	} {
		if got := philox(c.counter, c.key); got != c.want {
			t.Errorf("philox(%x, %x) = %x, want %x", c.counter, c.key, got, c.want)
		}
	}
}

func TestGaussianMoments(t *testing.T) {
	x := make([]float32, 200_001) // not a multiple of four
	gaussian(x, 5, 2, 3)
	var mean, square, fourth float64
	for _, v := range x {
		f := float64(v)
		mean += f
		square += f * f
		fourth += f * f * f * f
	}
	n := float64(len(x))
	mean /= n
	square /= n
	fourth /= n
	if math.Abs(mean) > 0.01 || math.Abs(square-1) > 0.015 || math.Abs(fourth-3) > 0.1 {
		t.Errorf("moments 1, 2, 4 are %v, %v, %v; want 0, 1, 3", mean, square, fourth)
	}
}

func TestSchedule_DecreasesToZero(t *testing.T) {
	for _, steps := range []int{1, 2, 30} {
		s := Schedule(steps)
		if len(s) != steps+1 || s[0] != maxSigma && math.Abs(s[0]-maxSigma) > 1e-9 || s[steps] != 0 {
			t.Errorf("Schedule(%d) = %v, want one scale more than steps, from maxSigma to 0", steps, s)
		}
		for i := 1; i <= steps; i++ {
			if s[i] >= s[i-1] {
				t.Errorf("Schedule(%d) does not decrease at index %d: %v", steps, i, s)
			}
		}
	}
}

func TestSampler_DrawsClipsInProportionToTheirPrior(t *testing.T) {
	for _, solver := range []Solver{DPMpp2M, DPMpp2MSDE} {
		const runs, clips = 300, 3
		counts := make([]int, clips)
		for seed := range uint64(runs) {
			s := newToySampler(solver, seed, 24, clips, 2)
			s.LogPrior = []float64{math.Log(0.6), math.Log(0.3), math.Log(0.1)}
			state := s.Start()
			runToEnd(t, s, state)
			k := convergedClip(s, state)
			if k < 0 {
				t.Fatalf("%s, seed %d: the latents did not converge on a clip", solver, seed)
			}
			counts[k]++
		}
		for k, p := range []float64{0.6, 0.3, 0.1} { // each count must be within four standard deviations
			if diff := math.Abs(float64(counts[k]) - runs*p); diff > 4*math.Sqrt(runs*p*(1-p)) {
				t.Errorf("%s: clip %d was drawn %d times in %d runs, but its prior is %v", solver, k, counts[k], runs, p)
			}
		}
	}
}

// With one clip, the problem is linear, and has the solution x(sigma) = c + sigma (x0 - c) / sigma0. The
// deterministic solver must follow it.
func TestDeterministicSolver_FollowsTheExactSolution(t *testing.T) {
	s := newToySampler(DPMpp2M, 4, 12, 1, 1)
	state := s.Start()
	start := slices.Clone(state.Latents[0])
	for state.Step < 12 {
		if _, err := s.Step(t.Context(), state); err != nil {
			t.Fatal(err)
		}
		sigma := s.Sigmas[state.Step]
		for i, x := range state.Latents[0] {
			c := float64(s.Clips[0][0][i])
			want := c + sigma*(float64(start[i])-c)/s.Sigmas[0]
			if math.Abs(float64(x)-want) > 1e-5*(1+math.Abs(want)) {
				t.Fatalf("step %d, value %d: %v, want %v", state.Step, i, x, want)
			}
		}
	}
}

// With one clip, the latents at noise scale sigma have a standard deviation of sigma around it. The stochastic solver
// must preserve that.
func TestStochasticSolver_PreservesTheVariance(t *testing.T) {
	s := newToySampler(DPMpp2MSDE, 4, 20, 1, 60)
	state := s.Start()
	for state.Step < 19 {
		if _, err := s.Step(t.Context(), state); err != nil {
			t.Fatal(err)
		}
		square := 0.0
		for f, x := range state.Latents {
			for i, v := range x {
				d := (float64(v) - float64(s.Clips[f][0][i])) / s.Sigmas[state.Step]
				square += d * d
			}
		}
		if spread := square / (60 * valuesPerFrame); math.Abs(spread-1) > 0.12 {
			t.Errorf("step %d: variance %v sigma^2, want 1", state.Step, spread)
		}
	}
}

func TestSolvers_DifferUnlessEtaIsZero(t *testing.T) {
	latents := func(solver Solver, eta float64) [][]float32 {
		s := newToySampler(solver, 11, 10, 4, 2)
		s.Eta = eta
		state := s.Start()
		for range 5 {
			if _, err := s.Step(t.Context(), state); err != nil {
				t.Fatal(err)
			}
		}
		return state.Latents
	}
	if reflect.DeepEqual(latents(DPMpp2M, 1), latents(DPMpp2MSDE, 1)) {
		t.Error("the stochastic and the deterministic solver give the same latents")
	}
	for i, x := range latents(DPMpp2MSDE, 0)[0] { // eta 0 equals the deterministic solver, except for rounding
		if y := latents(DPMpp2M, 1)[0][i]; math.Abs(float64(x-y)) > 1e-3*(1+math.Abs(float64(x))) {
			t.Fatalf("eta 0: value %d is %v, the deterministic solver has %v", i, x, y)
		}
	}
}

// Encoding, decoding and resuming at any step gives the same bits as an uninterrupted run.
func TestState_ResumesExactlyAtEveryStep(t *testing.T) {
	for _, solver := range []Solver{DPMpp2M, DPMpp2MSDE} {
		const steps = 9
		s := newToySampler(solver, 3, steps, 5, 4)
		uninterrupted := s.Start()
		runToEnd(t, s, uninterrupted)
		for stop := range steps + 1 {
			state := s.Start()
			for state.Step < stop {
				if _, err := s.Step(t.Context(), state); err != nil {
					t.Fatal(err)
				}
			}
			decoded, err := DecodeState(state.Encode())
			if err != nil {
				t.Fatal(err)
			}
			if !reflect.DeepEqual(decoded, state) { // comparing only the final result would hide most differences
				t.Errorf("%s, stopped after step %d: the decoded state differs from the encoded one", solver, stop)
			}
			if err := s.Check(decoded); err != nil {
				t.Fatal(err)
			}
			runToEnd(t, s, decoded)
			if !reflect.DeepEqual(decoded, uninterrupted) {
				t.Errorf("%s, stopped after step %d: the result differs from that of an uninterrupted run", solver, stop)
			}
		}
	}
}

func TestCheck_RejectsAStateWithoutHistory(t *testing.T) {
	s := newToySampler(DPMpp2M, 3, 9, 5, 2)
	state := s.Start()
	for state.Step < 4 {
		if _, err := s.Step(t.Context(), state); err != nil {
			t.Fatal(err)
		}
	}
	state.Previous = nil
	if err := s.Check(state); !errors.Is(err, ErrState) || !strings.Contains(err.Error(), "history") {
		t.Errorf("Check of a state without history returned %v, want ErrState", err)
	}
}

func TestDecodeState_RejectsCorruptData(t *testing.T) {
	s := newToySampler(DPMpp2M, 3, 4, 2, 1)
	state := s.Start()
	if _, err := s.Step(t.Context(), state); err != nil {
		t.Fatal(err)
	}
	data := state.Encode()
	for n := range data { // truncate at every length, as a crash during a write might
		if _, err := DecodeState(data[:n]); !errors.Is(err, ErrState) {
			t.Fatalf("decoding only the first %d bytes returned %v, want ErrState", n, err)
		}
	}
	for i := range data {
		bad := slices.Clone(data)
		bad[i] ^= 0x10
		if _, err := DecodeState(bad); !errors.Is(err, ErrState) {
			t.Fatalf("decoding with byte %d changed returned %v, want ErrState", i, err)
		}
	}
	other := *s
	other.Run[0]++
	if err := other.Check(state); !errors.Is(err, ErrState) {
		t.Errorf("Check of another run's state returned %v, want ErrState", err)
	}
}

func TestAssemble_ExtractsAnyRangeOfFrames(t *testing.T) {
	s := newToySampler(DPMpp2M, 3, 4, 2, 6)
	state := s.Start()
	if _, err := s.Step(t.Context(), state); err != nil {
		t.Fatal(err)
	}
	part := func(first, end int) *State {
		return &State{Run: state.Run, Step: state.Step, First: first, Latents: state.Latents[first:end], Previous: state.Previous[first:end]}
	}
	shards := []*State{part(4, 6), part(0, 2), part(2, 4)}
	for _, cut := range [][2]int{{0, 6}, {0, 1}, {1, 5}, {3, 6}} {
		got, err := Assemble(shards, cut[0], cut[1]-cut[0])
		if err != nil || !reflect.DeepEqual(got, part(cut[0], cut[1])) {
			t.Errorf("the assembled frames %v are wrong (error: %v)", cut, err)
		}
	}
	stale := part(2, 4)
	stale.Step++
	for name, bad := range map[string][]*State{
		"no shards": nil, "missing frames": {shards[0], shards[1]}, "mixed steps": {shards[0], shards[1], stale},
	} {
		if _, err := Assemble(bad, 0, 6); !errors.Is(err, ErrState) {
			t.Errorf("%s: got %v, want ErrState", name, err)
		}
	}
}

package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/jobspecs/ddim/sampler"
)

// A faulty processor reports no error, and the reduced sums may still be equal on all ranks. So the ranks verify each
// other. Periodically, each rank sends its state before a step, and digests of its results, to the next rank, which
// repeats the step. If the two disagree, a third rank decides which one is wrong.

// behind returns the rank that is the given number of places before this one, wrapping around.
func (r *run) behind(places int) int { return (r.order.Rank + r.order.World - places) % r.order.World }

// verify makes all ranks repeat each other's last step. Every rank learns the verdict.
func (r *run) verify(ctx context.Context, before, after *sampler.State, outcome sampler.Outcome) error {
	claim := before.Encode()
	for _, digest := range outcome.Digests(after) {
		claim = append(claim, digest[:]...)
	}
	mismatches, err := r.review(ctx, 1, claim, func(theirs *sampler.State, digests []sampler.Digest) (int, error) {
		return r.repeat(r.neighbor, theirs, digests, outcome.Total), nil
	})
	if err != nil {
		return err
	}
	accused := slices.IndexFunc(mismatches, func(frame float64) bool { return frame > 0 })
	if accused < 0 {
		r.goodStep = after.Step
		return nil
	}
	if r.order.World < 3 {
		r.group.Leave()
		return r.dispute(after.Step)
	}
	confirmed, err := r.review(ctx, 2, claim, func(theirs *sampler.State, digests []sampler.Digest) (int, error) {
		frame := int(mismatches[r.behind(2)]) - 1
		if frame < 0 {
			return 0, nil
		}
		return r.repeatFrame(ctx, frame, theirs, digests, outcome.Total)
	})
	if err != nil {
		return err
	}
	r.group.Leave() // a clean exit, because all ranks know the verdict
	if confirmed[accused] > 0 {
		return r.blame(accused, after.Step)
	}
	return r.blame((accused+1)%r.order.World, after.Step) // the accuser is the faulty rank
}

// review sends each rank the claim of the rank that is some places before it, and gathers the verdicts. The result is
// indexed by rank. It holds 0 for a correct claim, or else 1 plus the number of a wrong frame.
func (r *run) review(ctx context.Context, places int, claim []byte, judge func(*sampler.State, []sampler.Digest) (int, error)) ([]float64, error) {
	theirs, err := r.group.Rotate(ctx, places, claim)
	if err != nil {
		return nil, err
	}
	claimant := r.behind(places)
	_, frames := r.share(claimant)
	split := max(0, len(theirs)-frames*len(sampler.Digest{}))
	state, err := sampler.DecodeState(theirs[:split])
	if err != nil {
		return nil, fmt.Errorf("verify rank %d: %w", claimant, err)
	}
	var digests []sampler.Digest
	for d := range slices.Chunk(theirs[split:], len(sampler.Digest{})) {
		digests = append(digests, sampler.Digest(d))
	}
	verdicts := make([]float64, r.order.World)
	frame, err := judge(state, digests)
	if err != nil {
		return nil, err
	}
	verdicts[claimant] = float64(frame)
	return r.group.SumInOrder(ctx, [][]float64{verdicts})
}

// repeat repeats a step, and returns 1 plus the number of the first frame whose result differs, or 0.
func (r *run) repeat(s *sampler.Sampler, state *sampler.State, digests []sampler.Digest, total []float64) int {
	outcome := s.Repeat(state, total)
	r.corrupt(state) // a faulty processor also errs when it verifies
	for f, digest := range outcome.Digests(state) {
		if digest != digests[f] {
			return 1 + state.First + f
		}
	}
	return 0
}

// repeatFrame is like repeat for a single frame, whose clips it must render first.
func (r *run) repeatFrame(ctx context.Context, frame int, state *sampler.State, digests []sampler.Digest, total []float64) (int, error) {
	s, err := r.samplerFor(ctx, frame, 1)
	if err != nil {
		return 0, err
	}
	one, err := sampler.Assemble([]*sampler.State{state}, frame, 1)
	if err != nil {
		return 0, fmt.Errorf("verify frame %d: %w", frame, err)
	}
	return r.repeat(s, one, digests[frame-state.First:], total), nil
}

func (r *run) blame(culprit, step int) error {
	e := &runner.Error{Class: runner.ClassCorrupt, Retryable: true, GoodStep: r.goodStep,
		Message: fmt.Sprintf("rank %d's result for step %d differs from that of two other ranks with the same state", culprit, step)}
	if culprit != r.order.Rank {
		e.Rank = &culprit
	}
	return e
}

// dispute returns the error for two ranks that disagree, with no third rank to break the tie.
func (r *run) dispute(step int) error {
	other := r.behind(1)
	return &runner.Error{Class: runner.ClassDisputed, Retryable: true, GoodStep: r.goodStep, Rank: &other,
		Message: fmt.Sprintf("ranks 0 and 1 got different results for step %d from the same state, and no third rank can break the tie", step)}
}

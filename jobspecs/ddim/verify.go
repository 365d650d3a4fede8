package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/jobspecs/ddim/sampler"
)

// A faulty processor reports no error, and the reduced sums may still be equal on all ranks. So the ranks verify each
// other. Periodically, each rank sends a claim to the next rank. A claim consists of the rank's state before a step
// and the digests of its results. The next rank repeats the step. If the two disagree, a third rank decides which one
// is wrong.

// rankBefore returns the rank that is the given number of places before this one, wrapping around.
func (r *run) rankBefore(places int) int {
	return (r.order.Rank + r.order.World - places) % r.order.World
}

// verify makes each rank repeat the last step of the rank before it. Every rank learns the verdict.
func (r *run) verify(ctx context.Context, before, after *sampler.State, outcome sampler.Outcome) error {
	claim := before.Encode()
	for _, digest := range outcome.Digests(after) {
		claim = append(claim, digest[:]...)
	}
	mismatches, err := r.exchangeClaims(ctx, 1, claim, func(claimedState *sampler.State, digests []sampler.Digest) (int, error) {
		return r.repeatStep(r.neighborSampler, claimedState, digests, outcome.Total), nil
	})
	if err != nil {
		return err
	}
	accused := slices.IndexFunc(mismatches, func(frame float64) bool { return frame > 0 })
	if accused < 0 {
		r.lastGoodStep = after.Step
		return nil
	}
	if r.order.World < 3 {
		r.group.Leave()
		return r.disputeError(after.Step)
	}
	confirmed, err := r.exchangeClaims(ctx, 2, claim, func(claimedState *sampler.State, digests []sampler.Digest) (int, error) {
		frame := int(mismatches[r.rankBefore(2)]) - 1
		if frame < 0 {
			return 0, nil
		}
		return r.repeatFrame(ctx, frame, claimedState, digests, outcome.Total)
	})
	if err != nil {
		return err
	}
	r.group.Leave() // leave cleanly, because all ranks know the verdict
	if confirmed[accused] > 0 {
		return r.corruptionError(accused, after.Step)
	}
	return r.corruptionError((accused+1)%r.order.World, after.Step) // the third rank found no error, so the accuser is faulty
}

// exchangeClaims gives each rank the claim of the rank that is the given number of places before it. Each rank calls
// judge on that claim, and all ranks receive all verdicts. The result is indexed by the rank that made the claim. It
// holds 0 for a correct claim, or else 1 plus the number of a wrong frame.
func (r *run) exchangeClaims(ctx context.Context, places int, claim []byte, judge func(*sampler.State, []sampler.Digest) (int, error)) ([]float64, error) {
	receivedClaim, err := r.group.Rotate(ctx, places, claim)
	if err != nil {
		return nil, err
	}
	claimant := r.rankBefore(places)
	_, frames := r.frameRange(claimant)
	split := max(0, len(receivedClaim)-frames*len(sampler.Digest{}))
	state, err := sampler.DecodeState(receivedClaim[:split])
	if err != nil {
		return nil, fmt.Errorf("verify rank %d: %w", claimant, err)
	}
	var digests []sampler.Digest
	for d := range slices.Chunk(receivedClaim[split:], len(sampler.Digest{})) {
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

// repeatStep repeats a step, and compares the results with the digests. It returns 0 if all match, or else 1 plus the
// number of the first frame that differs.
func (r *run) repeatStep(s *sampler.Sampler, state *sampler.State, digests []sampler.Digest, total []float64) int {
	outcome := s.Repeat(state, total)
	r.corruptLatents(state) // a faulty processor also makes errors when it verifies another rank
	for f, digest := range outcome.Digests(state) {
		if digest != digests[f] {
			return 1 + state.First + f
		}
	}
	return 0
}

// repeatFrame is like repeatStep for a single frame. It must first render the clips of that frame.
func (r *run) repeatFrame(ctx context.Context, frame int, state *sampler.State, digests []sampler.Digest, total []float64) (int, error) {
	s, err := r.samplerFor(ctx, frame, 1)
	if err != nil {
		return 0, err
	}
	frameState, err := sampler.Assemble([]*sampler.State{state}, frame, 1)
	if err != nil {
		return 0, fmt.Errorf("verify frame %d: %w", frame, err)
	}
	return r.repeatStep(s, frameState, digests[frame-state.First:], total), nil
}

// corruptionError returns the error that names the rank whose result two other ranks contradict.
func (r *run) corruptionError(culprit, step int) error {
	e := &runner.Error{Class: runner.ClassCorrupt, Retryable: true, GoodStep: r.lastGoodStep,
		Message: fmt.Sprintf("rank %d's result for step %d differs from that of two other ranks with the same state", culprit, step)}
	if culprit != r.order.Rank {
		e.Rank = &culprit
	}
	return e
}

// disputeError returns the error for two ranks that disagree, with no third rank to break the tie.
func (r *run) disputeError(step int) error {
	other := r.rankBefore(1)
	return &runner.Error{Class: runner.ClassDisputed, Retryable: true, GoodStep: r.lastGoodStep, Rank: &other,
		Message: fmt.Sprintf("ranks 0 and 1 got different results for step %d from the same state, and no third rank can break the tie", step)}
}

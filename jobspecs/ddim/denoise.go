package main

import (
	"context"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/jobspecs/ddim/allreduce"
	"github.com/gangd/gangd/jobspecs/ddim/sampler"
)

// denoise advances the state to the last step. Non-finite values do not stop it, because the scheduler sees them in
// the step reports and decides what to do. They do make denoise fail at the end, so that no video is written.
func (r *run) denoise(ctx context.Context, s *sampler.Sampler, state *sampler.State) error {
	if err := s.Check(state); err != nil {
		return &runner.Error{Class: runner.ClassBadCheckpoint, Message: err.Error()}
	}
	r.lastGoodStep = state.Step
	for state.Step < r.Steps {
		if err := r.step(ctx, s, state); err != nil {
			return err
		}
	}
	return r.checkAllRanksFinite(ctx)
}

// checkAllRanksFinite returns an error on every rank if any rank has non-finite values. The error names the rank that
// had them first.
func (r *run) checkAllRanksFinite(ctx context.Context) error {
	firstBadSteps := make([]float64, r.order.World)
	firstBadSteps[r.order.Rank] = float64(r.firstNonFiniteStep)
	firstBadSteps, err := r.group.SumInOrder(ctx, [][]float64{firstBadSteps})
	if err != nil {
		return err
	}
	firstBadRank := -1
	for rank, step := range firstBadSteps {
		if step > 0 && (firstBadRank < 0 || step < firstBadSteps[firstBadRank]) {
			firstBadRank = rank
		}
	}
	if firstBadRank < 0 {
		return nil
	}
	r.group.Leave() // leave cleanly, because all ranks have reached the same conclusion
	failure := &runner.Error{Class: runner.ClassNotFinite, Message: fmt.Sprintf("rank %d has non-finite values since step %.0f", firstBadRank, firstBadSteps[firstBadRank])}
	if firstBadRank != r.order.Rank {
		failure.Rank = &firstBadRank
	}
	return failure
}

// step runs one step, sleeps for the rest of the configured step duration, and reports the step. It then verifies the
// step and saves the state, if those are due.
func (r *run) step(ctx context.Context, s *sampler.Sampler, state *sampler.State) error {
	var before *sampler.State
	if next := state.Step + 1; r.neighborSampler != nil && (next%r.VerifyEvery == 0 || next == r.Steps) {
		before = state.Clone()
	}
	started := time.Now()
	r.reducer.startStep(r.shouldCorruptSum(state.Step + 1))
	outcome, err := s.Step(ctx, state)
	if err != nil {
		return err
	}
	r.corruptLatents(state)
	computeTime := time.Since(started) - r.reducer.waited
	padding := max(0, time.Duration(r.StepMillis)*time.Millisecond-computeTime) + r.extraDelay(state.Step)
	if err := r.pause(ctx, padding); err != nil {
		return err
	}
	finite := state.Finite()
	if !finite && r.firstNonFiniteStep == 0 {
		r.firstNonFiniteStep = state.Step
	}
	r.progress.Step(runner.Step{
		I: r.reportedStep(state.Step), N: r.Steps, Millis: float64((time.Since(started) - r.reducer.waited).Microseconds()) / 1000,
		CRC: outcome.CRC(), Finite: finite,
	})
	if before != nil {
		if err := r.verify(ctx, before, state, outcome); err != nil {
			return err
		}
	}
	if err := r.progress.Save(r.group.Context(), state.Step, state.Encode); err != nil {
		return err
	}
	return r.injectFaults(ctx, state.Step)
}

// pause sleeps for the duration. It returns early with an error if the run cannot continue.
func (r *run) pause(ctx context.Context, duration time.Duration) error {
	timer := time.NewTimer(duration)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	case <-r.group.Context().Done():
	}
	return r.interrupted(ctx)
}

// reducer adapts the group to sampler.Reducer. It measures how long a step waited for the other ranks, because
// stragglers are detected by their own compute time.
type reducer struct {
	group      *allreduce.Group
	waited     time.Duration
	corruptSum bool // corrupt the sum in this step, as params.wrong requests
}

// startStep resets the waiting time, and sets whether the next step's sum is corrupted.
func (r *reducer) startStep(corruptSum bool) {
	r.waited = 0
	r.corruptSum = corruptSum
}

// SumInOrder implements sampler.Reducer.
func (r *reducer) SumInOrder(ctx context.Context, perFrame [][]float64) ([]float64, error) {
	started := time.Now()
	sum, err := r.group.SumInOrder(ctx, perFrame)
	r.waited += time.Since(started)
	if r.corruptSum && err == nil {
		flipBit(sum)
	}
	return sum, err
}

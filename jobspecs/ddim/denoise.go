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
// the step reports and decides what to do. They do make it fail at the end, so no video is written.
func (r *run) denoise(ctx context.Context, s *sampler.Sampler, state *sampler.State) error {
	if err := s.Check(state); err != nil {
		return &runner.Error{Class: runner.ClassBadCheckpoint, Message: err.Error()}
	}
	r.goodStep = state.Step
	for state.Step < r.Steps {
		if err := r.step(ctx, s, state); err != nil {
			return err
		}
	}
	return r.allFinite(ctx)
}

// allFinite fails on all ranks if any rank has non-finite values. The error names the rank that had them first.
func (r *run) allFinite(ctx context.Context) error {
	since := make([]float64, r.order.World)
	since[r.order.Rank] = float64(r.badSince)
	since, err := r.group.SumInOrder(ctx, [][]float64{since})
	if err != nil {
		return err
	}
	first := -1
	for rank, step := range since {
		if step > 0 && (first < 0 || step < since[first]) {
			first = rank
		}
	}
	if first < 0 {
		return nil
	}
	r.group.Leave() // a clean exit, because all ranks have the same result
	e := &runner.Error{Class: runner.ClassNotFinite, Message: fmt.Sprintf("rank %d has non-finite values since step %.0f", first, since[first])}
	if first != r.order.Rank {
		e.Rank = &first
	}
	return e
}

// step runs one step, pads it to the configured duration, and reports it. It then verifies the step and saves the
// state, if those are due.
func (r *run) step(ctx context.Context, s *sampler.Sampler, state *sampler.State) error {
	var before *sampler.State
	if next := state.Step + 1; r.neighbor != nil && (next%r.VerifyEvery == 0 || next == r.Steps) {
		before = state.Clone()
	}
	started := time.Now()
	r.reducer.startStep(r.wrongSum(state.Step + 1))
	outcome, err := s.Step(ctx, state)
	if err != nil {
		return err
	}
	r.corrupt(state)
	worked := time.Since(started) - r.reducer.waited
	padding := max(0, time.Duration(r.StepMillis)*time.Millisecond-worked) + r.delay(state.Step)
	if err := r.pause(ctx, padding); err != nil {
		return err
	}
	finite := state.Finite()
	if !finite && r.badSince == 0 {
		r.badSince = state.Step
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

// pause sleeps, and returns early with an error if the run cannot continue.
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
	group  *allreduce.Group
	waited time.Duration
	wrong  bool // see params.wrong
}

func (r *reducer) startStep(wrong bool) {
	r.waited = 0
	r.wrong = wrong
}

// SumInOrder implements sampler.Reducer.
func (r *reducer) SumInOrder(ctx context.Context, perFrame [][]float64) ([]float64, error) {
	started := time.Now()
	sum, err := r.group.SumInOrder(ctx, perFrame)
	r.waited += time.Since(started)
	if r.wrong && err == nil {
		flipBit(sum)
	}
	return sum, err
}

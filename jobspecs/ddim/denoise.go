package main

import (
	"context"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/jobspecs/ddim/allreduce"
	"github.com/gangd/gangd/jobspecs/ddim/sampler"
)

// denoise takes the state to the last step. Numbers that are not finite do not stop it: whoever schedules the gang sees them
// in the reports of the steps, and knows better what to do. But no video is made of them.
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

// allFinite fails on all ranks if one has numbers that are not finite, and names the one that had them first.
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
	r.group.Leave() // nobody is lost: all ranks know
	e := &runner.Error{Class: runner.ClassNotFinite, Message: fmt.Sprintf("rank %d has non-finite values since step %.0f", first, since[first])}
	if first != r.order.Rank {
		e.Rank = &first
	}
	return e
}

// step completes one step, takes its time, tells of it, has it verified, and saves the state if that was ordered.
func (r *run) step(ctx context.Context, s *sampler.Sampler, state *sampler.State) error {
	var before *sampler.State
	if next := state.Step + 1; r.neighbour != nil && (next%r.VerifyEvery == 0 || next == r.Steps) {
		before = state.Clone()
	}
	began := time.Now()
	r.reducer.begin(r.wrongSum(state.Step + 1))
	outcome, err := s.Step(ctx, state)
	if err != nil {
		return err
	}
	r.spoil(state)
	worked := time.Since(began) - r.reducer.waited
	rest := max(0, time.Duration(r.StepMillis)*time.Millisecond-worked) + r.delay(state.Step)
	if err := r.pause(ctx, rest); err != nil {
		return err
	}
	finite := state.Finite()
	if !finite && r.badSince == 0 {
		r.badSince = state.Step
	}
	r.progress.Step(runner.Step{
		I: r.claimed(state.Step), N: r.Steps, Millis: float64((time.Since(began) - r.reducer.waited).Microseconds()) / 1000,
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
	return r.strike(ctx, state.Step)
}

// pause waits, unless the run cannot go on.
func (r *run) pause(ctx context.Context, long time.Duration) error {
	timer := time.NewTimer(long)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	case <-r.group.Context().Done():
	}
	return r.alive(ctx)
}

// reducer is the group as the sampler needs it. It knows how much of a step went into waiting for the others: a straggler is
// told by the time that it works itself.
type reducer struct {
	group  *allreduce.Group
	waited time.Duration
	wrong  bool // see params.wrong
}

func (r *reducer) begin(wrong bool) {
	r.waited = 0
	r.wrong = wrong
}

// SumInOrder implements sampler.Reducer.
func (r *reducer) SumInOrder(ctx context.Context, perFrame [][]float64) ([]float64, error) {
	began := time.Now()
	sum, err := r.group.SumInOrder(ctx, perFrame)
	r.waited += time.Since(began)
	if r.wrong && err == nil {
		flipBit(sum)
	}
	return sum, err
}

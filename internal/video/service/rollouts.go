package service

import (
	"context"
	"fmt"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
	"github.com/gangd/gangd/internal/video/canary"
)

// testPrompts are the prompts of test videos. They are bright and full of motion, so a good model gets no warning.
var testPrompts = [canary.TestVideos]string{
	"a white boat sails across a blue sea on a sunny day",
	"a red ball rolls across a wooden table",
	"a yellow kite flies over a green field",
}

// RolloutResults returns the results of a rollout's videos, keyed by the digest of their version. name is the model's
// name in the registry, and started is the rollout's Started.
func (s *Service) RolloutResults(ctx context.Context, name string, started int64) (map[string]catalog.Results, error) {
	return read(ctx, s, func(m *video.StateMachine) (map[string]catalog.Results, error) {
		return m.RolloutResults(name, started), nil
	})
}

// WhyBroken returns why a rollout's candidate is broken, or "" if its videos do not show that.
func (s *Service) WhyBroken(ctx context.Context, name string, started int64) (string, error) {
	return read(ctx, s, func(m *video.StateMachine) (string, error) { return m.WhyBroken(name, started), nil })
}

// renderTests creates one round of test videos. A round that fails is not repeated, because further regressions start
// another one.
func (s *Service) renderTests(ctx context.Context, run *loopRun, a video.RenderTests) {
	for i := range testPrompts {
		if err := s.createTest(ctx, run, a, i); err != nil {
			s.cfg.Log.Warn("failed to create a test video for a rollout", "candidate", a.Candidate.String(), "error", err)
			return
		}
	}
}

// createTest creates the ith test video of a round. It is free, and has the model's default settings.
func (s *Service) createTest(ctx context.Context, run *loopRun, a video.RenderTests, i int) error {
	model, err := s.Catalog().Find(a.Model)
	if err != nil {
		return err
	}
	sub := sampleSubmission(model, testPrompts[i])
	sub.Key = fmt.Sprintf("test %s %d %d %d", a.Candidate, a.Rollout.Started, a.Round, i)
	r, err := s.newRecord(ctx, run, sub)
	if err != nil {
		return err
	}
	r.Rollout = &a.Rollout
	r.Plan.Cost = 0
	r.Plan.Gang.Model = a.Candidate.String()
	r.Plan.Gang.Pins = gang.Pins{a.Candidate}
	_, _, err = s.store(ctx, run, r, sub, "")
	return err
}

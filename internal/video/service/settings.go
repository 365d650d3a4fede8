package service

import (
	"github.com/gangd/gangd/internal/video"
	"github.com/gangd/gangd/internal/video/media"
)

// Settings are the parts of Config that can change while the service runs.
type Settings struct {
	Machine    video.Config
	Catalog    video.Catalog
	Review     Reviewer
	Validation ValidationSettings
}

// ValidationSettings configures the validation of rendered videos.
type ValidationSettings struct {
	// Tiers maps each of the scheduler's tiers to its priority.
	Tiers map[string]int
	// Limit is how many videos are decoded or moderated concurrently.
	Limit int
	// Sampling selects the frames that the Reviewer needs.
	Sampling media.Options
}

// Reconfigure replaces the settings. They apply to every request made after it returns.
func (s *Service) Reconfigure(settings Settings) {
	s.settings.Store(&settings)
	if run, err := s.currentRun(); err == nil {
		select {
		case run.requests <- video.Tick{}: // any step applies the new settings
		case <-run.ctx.Done():
		}
	}
}

// withSettings prepends a Reconfigure to a step's inputs if the settings have changed since the last step.
func (run *loopRun) withSettings(current *Settings, inputs []video.Input) []video.Input {
	if current == run.settings {
		return inputs
	}
	run.settings = current
	return append([]video.Input{video.Reconfigure{Config: current.Machine}}, inputs...)
}

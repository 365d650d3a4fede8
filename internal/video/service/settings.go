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
	if t, err := s.currentTerm(); err == nil {
		select {
		case t.requests <- video.Tick{}: // any step picks them up
		case <-t.ctx.Done():
		}
	}
}

// withSettings prepends a Reconfigure to a step's inputs if the settings have changed since the last step.
func (t *term) withSettings(current *Settings, inputs []video.Input) []video.Input {
	if current == t.settings {
		return inputs
	}
	t.settings = current
	return append([]video.Input{video.Reconfigure{Config: current.Machine}}, inputs...)
}

package service

import (
	"github.com/gangd/gangd/internal/video"
	"github.com/gangd/gangd/internal/video/media"
)

// Settings are the parts of Config that can change while the service runs.
type Settings struct {
	Desk       video.Config
	Catalog    video.Catalog
	Review     Reviewer
	Validation ValidationSettings
}

// ValidationSettings apply to videos that are rendered.
type ValidationSettings struct {
	// Tiers has the priority of each of the scheduler's tiers.
	Tiers map[string]int
	// Limit is how many videos are decoded or moderated at once.
	Limit int
	// Sampling is what Review needs.
	Sampling media.Options
}

// Reconfigure replaces the settings. They apply to every request made after it returns.
func (s *Studio) Reconfigure(settings Settings) {
	s.settings.Store(&settings)
	if t, err := s.leading(); err == nil {
		select {
		case t.requests <- video.Tick{}: // any step picks them up
		case <-t.ctx.Done():
		}
	}
}

// withSettings prepends the settings to a step's inputs, unless the desk has them.
func (t *term) withSettings(current *Settings, inputs []video.Input) []video.Input {
	if current == t.settings {
		return inputs
	}
	t.settings = current
	return append([]video.Input{video.Reconfigure{Config: current.Desk}}, inputs...)
}

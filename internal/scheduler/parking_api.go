package scheduler

import (
	"cmp"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Parked says that the lane on some GPUs can switch between the models of its family (gang.FamilyOfLaneKey),
// and what it holds in host RAM beside its active model. Send it after the Start or Warm event that
// made the lane known; it is ignored for other GPUs. It holds until the lane is replaced or cooled.
// Between two such events, the engine assumes that its own Start and Preload decisions take effect.
type Parked struct {
	Place gang.Member `json:"place"`
	// Models are the lane keys of the models that are ready to be woken.
	Models []string `json:"models,omitempty"`
	// Loading is the lane key of a model that is being loaded in the background.
	Loading string `json:"loading,omitempty"`
	// Slots is how many models fit beside the active one.
	Slots int `json:"slots,omitempty"`
	// NoPreload is set while the lane cannot load in the background.
	NoPreload bool `json:"no_preload,omitempty"`
}

// ModelWake replaces a model's wake time with one that was measured, as ModelLoad does for its load time.
type ModelWake struct {
	Model string        `json:"model"`
	Wake  time.Duration `json:"wake_ns,omitempty"`
}

// Preload orders a lane, busy or idle, to load a model into host RAM in the background.
type Preload struct {
	Place gang.Member `json:"place"`
	// Model is a lane key of the lane's family. The node has the model's weights on disk.
	Model string `json:"model"`
	// Evict is the lane key of the parked model that makes room, or empty if a slot is free.
	Evict string `json:"evict,omitempty"`
}

func (Preload) decision() {}

// Wake returns the wake time of a gang.Spec.LoadKey: the measured one, or else the configured one.
// If it is 0, the engine assumes AssumedWake.
func (e *Engine) Wake(key string) time.Duration { return e.models.knownWake(key) }

// AssumedWake is the time to wake a model with these load and wake times. The latter is 0 if unknown.
func AssumedWake(load, wake time.Duration) time.Duration {
	return min(cmp.Or(wake, load/tuning.wakesPerLoad), load)
}

package catalog

import (
	"cmp"
	"fmt"

	"github.com/gangd/gangd/internal/gang"
)

// Declaration is the state that the registry sends to the coordinator, which opens the warm lanes. Each one replaces
// the previous one.
type Declaration struct {
	// Models is sorted by name, and omits images.
	Models []Model
	// Warming has an entry for each rollout that waits for lanes.
	Warming []WarmTarget
}

// WarmTarget requests a number of warm lanes that can run gangs like Spec.
// If Spec has no template, the model's past gangs decide what to load it with.
type WarmTarget struct {
	Spec  gang.Spec
	Lanes int
	// Since is when the rollout began, in Unix milliseconds. The outcomes of earlier warm-up gangs do not count.
	Since int64
}

// Warmth is the progress of a WarmTarget, as counts of lanes.
type Warmth struct {
	// Ready lanes have loaded the model. Pending lanes are opening, or their warm-up gang is queued.
	Ready, Pending int
	// Failure is the reason why no more lanes are being opened.
	Failure string
	// Broken is the reason why the model failed to load, if no node or shared service was the cause.
	Broken string
	// NoRunner is set if no runner is known to load the model. Ordinary programs just read its files.
	NoRunner bool
}

// Check returns nil if the given number of lanes is ready, or else an error that describes the progress.
func (w Warmth) Check(lanes int) error {
	switch {
	case w.Ready >= lanes || w.NoRunner:
		return nil
	case w.Failure != "":
		return fmt.Errorf("%d of %d lanes have loaded the model: %s", w.Ready, lanes, w.Failure)
	}
	return fmt.Errorf("%d of %d lanes have loaded the model", w.Ready, lanes)
}

// Target returns the WarmTarget for the rollout's candidate. typical is the spec of a typical gang of the model, and
// supplies the defaults.
func (r Rollout) Target(pin gang.Pin, typical gang.Spec) (WarmTarget, error) {
	l := r.Warm
	spec := typical
	spec.LoadCheck = l.Count == 0
	spec.Model = pin.String()
	spec.Template = cmp.Or(l.Template, spec.Template)
	spec.LoadTogether = typical.LoadTogether && spec.Template == typical.Template
	if l.GPUs != 0 {
		spec.GPUs = l.GPUs
		spec.GPUsPerNode = l.GPUs
		spec.Elastic = nil
	}
	switch {
	case pin.Kind == gang.PinImage:
		return WarmTarget{}, gang.RefuseField("warm_lanes", "lanes are warmed for models, not for images")
	case !spec.LoadCheck && (!gang.IsLabel(spec.Template) || spec.GPUs < 1):
		return WarmTarget{}, gang.RefuseField("warm_lanes", "specify the template and the GPUs of the lanes; only video models have defaults")
	}
	return WarmTarget{Spec: spec, Lanes: max(1, l.Count), Since: r.Started}, nil
}

package catalog

import (
	"cmp"
	"fmt"

	"github.com/gangd/gangd/internal/gang"
)

// Declaration is what the registry tells the coordinator, which opens the warm lanes.
// Each one replaces the last.
type Declaration struct {
	// Models omits images, and is sorted by name.
	Models []Model
	// Warming has an entry for each rollout that waits for lanes.
	Warming []WarmTarget
}

// WarmTarget requests lanes for gangs like Spec.
type WarmTarget struct {
	Spec  gang.Spec
	Lanes int
}

// Warmth counts the lanes of a WarmTarget.
type Warmth struct {
	// Ready lanes have loaded the model. Pending lanes are opening, or their warm-up gang is queued.
	Ready, Pending int
	// Failure says why no more lanes are being opened.
	Failure string
}

// Check returns what a rollout that needs so many lanes still waits for, or nil.
func (w Warmth) Check(lanes int) error {
	switch {
	case w.Ready >= lanes:
		return nil
	case w.Failure != "":
		return fmt.Errorf("%d of %d lanes have loaded the model: %s", w.Ready, lanes, w.Failure)
	}
	return fmt.Errorf("%d of %d lanes have loaded the model", w.Ready, lanes)
}

// Target returns the lanes that a version needs. typical is what is known about the model's gangs.
func (l Lanes) Target(pin gang.Pin, typical gang.Spec) (WarmTarget, error) {
	spec := typical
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
	case !gang.IsLabel(spec.Template) || spec.GPUs < 1:
		return WarmTarget{}, gang.RefuseField("warm_lanes", "specify the template and the GPUs of the lanes; only video models have defaults")
	}
	return WarmTarget{Spec: spec, Lanes: l.Count}, nil
}

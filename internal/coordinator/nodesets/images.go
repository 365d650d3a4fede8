package nodesets

import (
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/feasibility"
)

// imageFeatures lists what a node's driver must provide for a gang's image.
func imageFeatures(runtime gang.ImageRuntime) []feasibility.Feature {
	if runtime == gang.NoRuntime {
		return nil
	}
	features := []feasibility.Feature{{Name: "container runtime", Attribute: gang.ImagesAttribute}}
	if runtime&gang.SIFRuntime != 0 {
		features = append(features, feasibility.Feature{Name: "image format", Attribute: gang.SIFAttribute})
	}
	return features
}

// MissingFeature returns the feature that a node lacks to use a pinned version, or "".
func (c *Constrained) MissingFeature(node string, pin gang.Pin) string {
	if c.nodes[node] == nil {
		return ""
	}
	return feasibility.Requirements{Features: imageFeatures(pin.Runtime())}.Compile().Unmet(c.nodes[node])
}

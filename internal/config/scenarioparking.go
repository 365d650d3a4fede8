package config

import (
	"cmp"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/gang"
)

// DefaultTemplate is the template of simulated gangs that name none, so that lanes can switch between their models.
const DefaultTemplate = "default"

// TemplateFor returns the effective template of a simulated gang, given the possibly empty name in its block. It
// returns "" without parking, because templates matter only there.
func (s *Scenario) TemplateFor(name string) string {
	if s.ParkedModels == 0 {
		return ""
	}
	return cmp.Or(name, DefaultTemplate)
}

// DefaultParkedModels is how many models the shipped diffusers template parks in a lane with a whole node of 1 TiB.
// That lane has about 450 GiB for models of 65 GiB, such as Wan 2.2 A14B, and one of those is active.
const DefaultParkedModels = 5

// UseDefaultParking makes lanes park like those of the shipped diffusers template, unless the scenario has a parking
// block.
func (s *Scenario) UseDefaultParking() {
	if !s.hasParkingBlock {
		s.ParkedModels = DefaultParkedModels
		s.OnlyWholeNodesPark = true
	}
}

func (r *scenarioReader) parking(b *hcl.Block) {
	r.scenario.hasParkingBlock = true
	r.read(b.Body, []attribute{{name: "models", required: true, set: intBetween(&r.scenario.ParkedModels, 0, gang.MaxParkedModels),
		doc: "The number of models that each lane parks beside its active one. 0 disables parking."}})
}

// templateAt returns a setter that records the template of the gang block on a line. The setter accepts any value,
// with or without parking.
func (r *scenarioReader) templateAt(line int) decode.Setter {
	return func(v any) error {
		if r.templates == nil {
			r.templates = make(map[int]string)
		}
		if name, ok := v.(string); ok {
			r.templates[line] = name
		}
		return nil
	}
}

// applyParking sets each gang's template.
func (r *scenarioReader) applyParking() {
	s := r.scenario
	for _, g := range s.Gangs {
		g.Spec.Template = s.TemplateFor(r.templates[g.Line])
	}
}

package config

import (
	"errors"
	"strings"

	"github.com/zclconf/go-cty/cty"

	"github.com/gangd/gangd/internal/gang"
)

// pipelineAttributes read a gang's array and dependencies.
func pipelineAttributes(spec *gang.Spec) []attribute {
	return []attribute{
		{name: "array", set: func(v cty.Value) error {
			if nameOf(&spec.Array)(v) != nil {
				return errors.New(`must be a range of indexes in quotes, such as "0-99", or "0-99%10" to run 10 at a time`)
			}
			return nil
		}},
		{name: "after", set: dependencies(&spec.After, false)},
		{name: "after_any", set: dependencies(&spec.After, true)},
		{name: "inputs", set: entries(`{ video = "draft" }`, func(name string, value cty.Value) error {
			d := gang.Dependency{Input: name}
			if name == "" || nameOf(&d.Gang)(value) != nil {
				return errors.New("must map a name to a gang in quotes")
			}
			d.Gang, d.Thumbnail = strings.CutSuffix(d.Gang, ".thumbnail")
			spec.After = append(spec.After, d)
			return nil
		})},
	}
}

func dependencies(into *[]gang.Dependency, anyOutcome bool) func(cty.Value) error {
	return func(v cty.Value) error {
		var references []string
		if texts(&references)(v) != nil {
			return errors.New(`must be a list of gang names or IDs, such as ["draft"]`)
		}
		for _, reference := range references {
			*into = append(*into, gang.Dependency{Gang: reference, AnyOutcome: anyOutcome})
		}
		return nil
	}
}

// checkPipeline checks the references between gangs. A file with more gangs than a
// submission may have is refused later, and would be slow to check.
func (r *gangReader) checkPipeline() {
	if r.diags.HasErrors() || len(r.specs) > gang.MaxBatch {
		return
	}
	if i, err := gang.Pipeline(r.specs).Check(); err != nil {
		r.check(err, places{at: r.gangs[i].at}, r.gangs[i].whole)
	}
}

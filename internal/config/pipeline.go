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
		{name: "array",
			doc: "Runs one gang for each of up to 1,024 indexes, in the syntax of Slurm's `--array`: `0-99`, `1,3,5`, or `0-30:5` for " +
				"every fifth. A suffix such as `%10` runs at most 10 elements at once, lowest index first. In `params`, " +
				"`$${GANGD_ARRAY_INDEX}` is replaced in every string, and becomes a number if it stands alone.",
			set: func(v cty.Value) error {
				if nameOf(&spec.Array)(v) != nil {
					return errors.New(`must be a range of indexes in quotes, such as "0-99", or "0-99%10" to run 10 at a time`)
				}
				return nil
			}},
		{name: "after", set: dependencies(&spec.After, false),
			doc: "The [gangs](#dependencies) that must succeed before this one starts. If one fails or is cancelled, this gang ends in " +
				"the same way."},
		{name: "after_any", set: dependencies(&spec.After, true),
			doc: "The [gangs](#dependencies) that must end, in any state, before this one starts."},
		{name: "inputs",
			doc: "Like `after`, but by name, such as `{ video = \"draft\" }`. Each gang's output is downloaded to `$GANGD_INPUT_DIR/NAME` " +
				"before the ranks start. Together they can have 2,048 outputs, one for each array element and member.",
			set: entries(`{ video = "draft" }`, func(name string, value cty.Value) error {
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

package gang

import (
	"regexp"
	"slices"
	"strings"
)

const (
	// MaxDependencies limits after, after_any and inputs together. An array counts once.
	MaxDependencies = 50
	// MaxSubmissionGangs limits a submission, with its arrays expanded.
	MaxSubmissionGangs = 4 * MaxArraySize
)

// Dependency is a gang or array that must end before another gang starts.
type Dependency struct {
	// Gang is submitted as a name or ID, with an optional subscript [N] or [i].
	// Acceptance replaces it with the ID of a gang or a whole array.
	Gang string `json:"gang"`
	// AnyOutcome also accepts failure and cancellation.
	AnyOutcome bool `json:"any_outcome,omitempty"`
	// Input names the input that receives its output; empty for none.
	Input string `json:"input,omitempty"`
	// Thumbnail makes the input receive the gang's thumbnail instead of its output.
	Thumbnail bool `json:"thumbnail,omitempty"`
}

var referenceRule = regexp.MustCompile(`^[a-z0-9-]{1,49}(\[(i|\d{1,9})\])?$`)

// Target returns the name or ID without its subscript.
func (d Dependency) Target() string {
	target, _, _ := strings.Cut(d.Gang, "[")
	return target
}

func (d Dependency) sameIndex() bool { return strings.HasSuffix(d.Gang, "[i]") }

// Resolve applies the subscript to the ID of the target. own is the dependant's array index.
func (d Dependency) Resolve(target ID, own int) ID {
	if indexes := d.selected([]int{own}); indexes != nil {
		return target.Element(indexes[0])
	}
	return target
}

// selected returns the array indexes that the subscript selects, or nil without a subscript. own has the indexes of
// the dependent gang, which [i] stands for.
func (d Dependency) selected(own []int) []int {
	if d.sameIndex() {
		return own
	}
	if _, subscript, has := strings.Cut(d.Gang, "["); has {
		return []int{digits(strings.TrimSuffix(subscript, "]"))}
	}
	return nil
}

// Attribute returns the attribute of a gang file that declares d.
func (d Dependency) Attribute() string {
	switch {
	case d.Input != "":
		return "inputs"
	case d.AnyOutcome:
		return "after_any"
	}
	return "after"
}

// InPipeline reports whether s is an array or has dependencies.
func (s Spec) InPipeline() bool { return s.Array != "" || len(s.After) > 0 }

// TakesOutputs reports whether s receives the output of a dependency.
func (s *Spec) TakesOutputs() bool {
	return slices.ContainsFunc(s.After, func(d Dependency) bool { return d.Input != "" })
}

func (s *Spec) validateDependencies(f *fieldErrors) {
	if len(s.After) > MaxDependencies {
		f.invalid(s.After[MaxDependencies].Attribute(), "%d dependencies exceed the limit of %d; an array counts as one", len(s.After), MaxDependencies)
		return
	}
	for _, d := range s.After {
		switch {
		case !referenceRule.MatchString(d.Gang):
			f.invalid(d.Attribute(), `%q must be the name or ID of a gang or array, such as "draft", "draft[3]" or "draft[i]"`, d.Gang)
		case d.sameIndex() && s.Array == "":
			f.invalid(d.Attribute(), "%q can only be used in an array", d.Gang)
		case d.Input != "" && !inputRule.MatchString(d.Input):
			f.invalid(d.Attribute(), "%q is not a valid name: use up to 63 of a-z, 0-9 and '_'", d.Input)
		}
	}
}

// EligibleSince returns when the gang could first be scheduled, in Unix milliseconds.
func (r *Record) EligibleSince() int64 { return max(r.Accepted, r.Unblocked) }

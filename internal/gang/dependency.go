package gang

import (
	"regexp"
	"slices"
	"strings"
)

const (
	// MaxDependencies limits the total entries of the attributes after, after_any and inputs. An array counts as one entry.
	MaxDependencies = 50
	// MaxSubmissionGangs limits the gangs of one submission. Each array element counts as a gang.
	MaxSubmissionGangs = 4 * MaxArraySize
)

// Dependency is a gang or array that must end before another gang starts.
type Dependency struct {
	// Gang identifies the gang or array to wait for. A user submits a name or an ID, with an optional subscript [N]
	// or [i]. When the leader accepts the dependent gang, it replaces that with the ID of a gang or a whole array.
	Gang string `json:"gang"`
	// AnyOutcome means that a failure or a cancellation satisfies the dependency too. An input then receives only the
	// output of the gangs that succeeded.
	AnyOutcome bool `json:"any_outcome,omitempty"`
	// Input names the input in which the dependent gang receives the output of Gang. It is empty if no output is passed.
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

func (d Dependency) selectsSameIndex() bool { return strings.HasSuffix(d.Gang, "[i]") }

// Resolve returns the ID of the element of target that the subscript selects, or target itself if there is no
// subscript. ownIndex is the array index of the dependent gang, which [i] stands for.
func (d Dependency) Resolve(target ID, ownIndex int) ID {
	if indexes := d.selectedIndexes([]int{ownIndex}); indexes != nil {
		return target.Element(indexes[0])
	}
	return target
}

// selectedIndexes returns the array indexes that the subscript selects, or nil without a subscript. ownIndexes are
// the indexes of the dependent gang, which [i] stands for.
func (d Dependency) selectedIndexes(ownIndexes []int) []int {
	if d.selectsSameIndex() {
		return ownIndexes
	}
	if _, subscript, has := strings.Cut(d.Gang, "["); has {
		return []int{parseDigits(strings.TrimSuffix(subscript, "]"))}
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

// AcceptsAnyOutcome reports whether the dependency d of s is satisfied by a failure or a cancellation. An input is if
// after_any also names its gang, or that gang's whole array.
func (s *Spec) AcceptsAnyOutcome(d Dependency) bool {
	covers := func(other Dependency) bool {
		return other.AnyOutcome && (other.Gang == d.Gang || other.Gang == d.Target())
	}
	return d.AnyOutcome || d.Input != "" && slices.ContainsFunc(s.After, covers)
}

// InPipeline reports whether s is an array or has dependencies.
func (s Spec) InPipeline() bool { return s.Array != "" || len(s.After) > 0 }

// HasInputsFromDependencies reports whether s receives the output of a dependency.
func (s *Spec) HasInputsFromDependencies() bool {
	return slices.ContainsFunc(s.After, func(d Dependency) bool { return d.Input != "" })
}

func (s *Spec) validateDependencies(f *fieldErrors) {
	if len(s.After) > MaxDependencies {
		f.addInvalid(s.After[MaxDependencies].Attribute(), "%d dependencies exceed the limit of %d; an array counts as one", len(s.After), MaxDependencies)
		return
	}
	for _, d := range s.After {
		switch {
		case !referenceRule.MatchString(d.Gang):
			f.addInvalid(d.Attribute(), `%q must be the name or ID of a gang or array, such as "draft", "draft[3]" or "draft[i]"`, d.Gang)
		case d.selectsSameIndex() && s.Array == "":
			f.addInvalid(d.Attribute(), "%q can only be used in an array", d.Gang)
		case d.Input != "" && !inputRule.MatchString(d.Input):
			f.addInvalid(d.Attribute(), "%q is not a valid name: use up to 63 of a-z, 0-9 and '_'", d.Input)
		}
	}
}

// EligibleSince returns when the gang could first be scheduled, in Unix milliseconds.
func (r *Record) EligibleSince() int64 { return max(r.Accepted, r.Unblocked) }

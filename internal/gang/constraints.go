package gang

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/gangd/gangd/internal/nomad/feasibility"
)

// Limits of a gang's constraints, which the leader evaluates for every node.
const (
	maxConstraints     = 16
	maxConstraintBytes = 4 << 10 // total for all of a gang's constraints
)

// Constraint restricts a gang's nodes, like a constraint block of a Nomad job.
type Constraint struct {
	Attribute string `json:"attribute"`
	Operator  string `json:"operator,omitempty"`
	Value     string `json:"value,omitempty"`
}

// Placement returns only the overrides that restrict the gang's nodes, or nil if there are none.
func (o *Overrides) Placement() *Overrides {
	if o == nil || len(o.Constraints)+len(o.Volumes) == 0 {
		return nil
	}
	return &Overrides{Constraints: o.Constraints, Volumes: o.Volumes}
}

// Requirements returns the gang's own constraints and volumes, in a canonical order. They apply in addition to the template's.
func (o *Overrides) Requirements() (r feasibility.Requirements) {
	if o == nil {
		return r
	}
	for _, c := range o.Constraints {
		r.Constraints = append(r.Constraints, feasibility.Constraint{Attribute: c.Attribute, Operator: cmp.Or(c.Operator, "="), Value: c.Value})
	}
	slices.SortFunc(r.Constraints, func(a, b feasibility.Constraint) int { return cmp.Compare(a.String(), b.String()) })
	r.Constraints = slices.Compact(r.Constraints)
	for _, v := range o.Volumes {
		if i := slices.IndexFunc(r.Volumes, func(seen feasibility.Volume) bool { return seen.Name == v.Source }); i >= 0 {
			r.Volumes[i].ReadOnly = r.Volumes[i].ReadOnly && v.ReadOnly
		} else {
			r.Volumes = append(r.Volumes, feasibility.Volume{Name: v.Source, ReadOnly: v.ReadOnly})
		}
	}
	slices.SortFunc(r.Volumes, func(a, b feasibility.Volume) int { return cmp.Compare(a.Name, b.Name) })
	return r
}

// RequirementsKey returns a digest of Requirements, or "" if the gang has no requirements.
func (o *Overrides) RequirementsKey() string {
	if o.Placement() == nil {
		return ""
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%#v", o.Requirements()))
	return hex.EncodeToString(sum[:16])
}

func (o *Overrides) validateConstraints(f *fieldErrors) {
	var text strings.Builder
	for _, c := range o.Constraints {
		text.WriteString(c.Attribute + c.Operator + c.Value)
	}
	switch {
	case len(o.Constraints) > maxConstraints || text.Len() > maxConstraintBytes:
		f.addInvalid(OverrideConstraints, "a gang can have %d constraints, of %d bytes in total", maxConstraints, maxConstraintBytes)
	case strings.ContainsFunc(text.String(), func(r rune) bool { return !unicode.IsPrint(r) }):
		f.addInvalid(OverrideConstraints, "must contain only printable characters")
	default:
		if err := feasibility.Validate(o.Requirements().Constraints); err != nil {
			f.addInvalid(OverrideConstraints, "%v", err)
		}
	}
}

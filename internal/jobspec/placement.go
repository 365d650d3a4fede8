package jobspec

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// placement turns datacenters, the node pool and constraint blocks into the gang's constraints.
func (t *translation) placement(job, group, task block) {
	if datacenters := job.texts("Datacenters"); len(datacenters) > 0 && !slices.Contains(datacenters, "*") {
		t.constrain(datacenterConstraint(datacenters), job.at("Datacenters"))
	}
	if pool := job.text("NodePool"); pool != "" && pool != "all" {
		t.constrain(gang.Constraint{Attribute: "${node.pool}", Operator: "=", Value: pool}, job.at("NodePool"))
	}
	for _, b := range slices.Concat(job.children("Constraints", ""), group.children("Constraints", ""), task.children("Constraints", "")) {
		switch c := readConstraint(b); c.Operator {
		case "distinct_hosts": // members always have them
		case "distinct_property":
			b.refuse("", "distinct_property is not supported: %s", Alternatives["spread"])
		default:
			t.constrain(c, b.at(""))
		}
	}
}

func (t *translation) constrain(c gang.Constraint, origin string) {
	t.constraints = append(t.constraints, c)
	t.set(gang.OverrideConstraints, t.constraints, origin)
}

func readConstraint(b block) gang.Constraint {
	defer b.finish()
	return gang.Constraint{Attribute: b.text("LTarget"), Operator: cmp.Or(b.text("Operand"), "="), Value: b.text("RTarget")}
}

func datacenterConstraint(patterns []string) gang.Constraint {
	c := gang.Constraint{Attribute: "${node.datacenter}", Operator: "set_contains_any", Value: strings.Join(patterns, ",")}
	switch {
	case strings.Contains(c.Value, "*"):
		for i, pattern := range patterns {
			patterns[i] = strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*")
		}
		c.Operator, c.Value = "regexp", "^("+strings.Join(patterns, "|")+")$"
	case len(patterns) == 1:
		c.Operator = "="
	}
	return c
}

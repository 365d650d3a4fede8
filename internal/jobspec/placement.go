package jobspec

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// translatePlacement turns datacenters, the node pool and constraint blocks into the gang's constraints.
func (t *translation) translatePlacement(job, group, task block) {
	if datacenters := job.takeStrings("Datacenters"); len(datacenters) > 0 && !slices.Contains(datacenters, "*") {
		t.constrain(datacenterConstraint(datacenters), job.pathOf("Datacenters"))
	}
	if pool := job.takeString("NodePool"); pool != "" && pool != "all" {
		t.constrain(gang.Constraint{Attribute: "${node.pool}", Operator: "=", Value: pool}, job.pathOf("NodePool"))
	}
	t.translateShape(job, group)
	for _, b := range slices.Concat(job.takeBlocks("Constraints", ""), group.takeBlocks("Constraints", ""), task.takeBlocks("Constraints", "")) {
		switch c := readConstraint(b); c.Operator {
		case "distinct_hosts":
			t.translateDistinctHosts(c, b)
		case "distinct_property":
			b.refuse("", "distinct_property is not supported: %s", Alternatives["spread"])
		default:
			t.constrain(c, b.pathOf(""))
		}
	}
}

// translateShape decides whether the group's allocations may share nodes, and how they relate to array elements.
func (t *translation) translateShape(job, group block) {
	t.jobspec.ShareNodes = t.members > 1
	usesIndex := job.mentions("NOMAD_ALLOC_INDEX")
	switch {
	case t.attributes["array"] == nil:
	case t.members == 1:
		t.jobspec.IndexFromArray = true
		group.noteIf(usesIndex, "Count", "in an array, NOMAD_ALLOC_INDEX is each element's index; use NODE_RANK for torchrun's --node-rank")
	default:
		group.noteIf(usesIndex, "Count", "every element of the array runs NOMAD_ALLOC_INDEX 0 to %d; GANGD_ARRAY_INDEX tells the elements apart", t.members-1)
	}
	if t.members > 1 {
		group.caveat("Count", "allocations get NODE_RANK and MASTER_ADDR, with which frameworks such as Lightning join them: "+
			"if they are independent, set count = 1 and gangd_array")
	}
	if checkpoint, saves := t.attributes["checkpoint"].(map[string]any); saves && t.members > 1 && checkpoint["layout"] == nil {
		group.caveat("Count", `by default, an allocation also resumes with the others' checkpoint files: if they are independent, set gangd_checkpoint_layout = "per_rank"`)
	}
	if t.attributes["finish_timeout"] != nil && t.attributes["end_with_member_0"] != true {
		job.note("Meta", "gangd_finish_timeout is not used without gangd_end_with_member_0; gangd_step_timeout detects a hang")
	}
}

func (t *translation) translateDistinctHosts(c gang.Constraint, b block) {
	if enabled, err := strconv.ParseBool(c.Value); err == nil && !enabled {
		return
	}
	t.jobspec.ShareNodes = false
	if n := t.attributes[gang.FieldMembersPerNode]; n != nil && fmt.Sprint(n) != "1" {
		b.refuse("", "distinct_hosts contradicts the meta key gangd_members_per_node: remove one of them")
	} else if t.attributes["array"] != nil {
		b.note("", "distinct_hosts applies within each element of the array, so elements may share a node")
	}
}

func (t *translation) constrain(c gang.Constraint, origin string) {
	t.constraints = append(t.constraints, c)
	t.set(gang.OverrideConstraints, t.constraints, origin)
}

func readConstraint(b block) gang.Constraint {
	defer b.finish()
	return gang.Constraint{Attribute: b.takeString("LTarget"), Operator: cmp.Or(b.takeString("Operand"), "="), Value: b.takeString("RTarget")}
}

func datacenterConstraint(patterns []string) gang.Constraint {
	c := gang.Constraint{Attribute: "${node.datacenter}", Operator: "set_contains_any", Value: strings.Join(patterns, ",")}
	switch {
	case strings.Contains(c.Value, "*"):
		for i, pattern := range patterns {
			patterns[i] = strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*")
		}
		c.Operator = "regexp"
		c.Value = "^(" + strings.Join(patterns, "|") + ")$"
	case len(patterns) == 1:
		c.Operator = "="
	}
	return c
}

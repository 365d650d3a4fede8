package feasibility

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/go-version"
)

// Constraint is a job's constraint block. Either side may be a node variable.
type Constraint struct{ Attribute, Operator, Value string }

func (c Constraint) String() string {
	return strings.TrimSpace(c.Attribute + " " + c.Operator + " " + c.Value)
}

func (c Constraint) compile() func(*Node) bool {
	literal := comparison(c.Operator, c.Value)
	return func(n *Node) bool {
		left, leftSet := n.resolve(c.Attribute)
		right, rightSet := n.resolve(c.Value)
		switch {
		case c.Operator == "is_set":
			return leftSet
		case c.Operator == "is_not_set":
			return !leftSet
		case c.Operator == "!=" || c.Operator == "not":
			return left != right
		case c.Operator == "distinct_property": // a lane's job has one allocation, so any value is distinct
			return leftSet
		case literal == nil: // distinct_hosts, or an operator of a later Nomad
			return true
		case !leftSet || !rightSet:
			return false
		case right != c.Value:
			return comparison(c.Operator, right)(left)
		}
		return literal(left)
	}
}

func (n *Node) resolve(target string) (value string, set bool) {
	name, variable := strings.CutPrefix(target, "${")
	if !variable {
		return target, true
	}
	var values map[string]string
	scope, key, _ := strings.Cut(strings.TrimSuffix(name, "}"), ".")
	switch scope {
	case "attr":
		values = n.Attributes
	case "meta":
		values = n.Meta
	case "node":
		values = map[string]string{"unique.id": n.ID, "unique.name": n.Name, "datacenter": n.Datacenter, "class": n.Class, "pool": n.Pool}
	}
	value, set = values[key]
	return value, set
}

// comparison returns a test of the left operand for a binary operator and its right operand. It returns nil for other
// operators.
func comparison(operator, right string) func(left string) bool {
	switch operator {
	case "=", "==", "is":
		return func(left string) bool { return left == right }
	case "<", "<=", ">", ">=":
		return func(left string) bool { return satisfiesOperator(operator, compare(left, right)) }
	case "regexp":
		pattern, err := regexp.Compile(right)
		return func(left string) bool { return err == nil && pattern.MatchString(left) }
	case "version":
		allowed, err := version.NewConstraint(right)
		return versionTest(func(v *version.Version) bool { return err == nil && allowed.Check(v) })
	case "semver":
		return versionTest(func(v *version.Version) bool { return meetsSemver(v, right) })
	case "set_contains", "set_contains_all":
		return func(left string) bool { return countCommon(left, right) == len(splitList(right)) }
	case "set_contains_any":
		return func(left string) bool { return countCommon(left, right) > 0 }
	}
	return nil
}

// compare compares the operands as integers if possible, then as floats, and otherwise as strings.
func compare(left, right string) int {
	i, errI := strconv.ParseInt(left, 10, 64)
	j, errJ := strconv.ParseInt(right, 10, 64)
	if errI == nil && errJ == nil {
		return cmp.Compare(i, j)
	}
	x, errX := strconv.ParseFloat(left, 64)
	y, errY := strconv.ParseFloat(right, 64)
	if errX == nil && errY == nil {
		return cmp.Compare(x, y)
	}
	return cmp.Compare(left, right)
}

// satisfiesOperator applies a relational operator to the result of a three-way comparison.
func satisfiesOperator(operator string, order int) bool {
	switch {
	case order < 0:
		return operator == "<" || operator == "<=" || operator == "!="
	case order > 0:
		return operator == ">" || operator == ">=" || operator == "!="
	}
	return operator == "" || operator == "=" || operator == "<=" || operator == ">="
}

func versionTest(test func(*version.Version) bool) func(string) bool {
	return func(text string) bool {
		v, err := version.NewVersion(text)
		return err == nil && test(v)
	}
}

// meetsSemver differs from the version operator in that it orders prereleases like any other version.
func meetsSemver(v *version.Version, bounds string) bool {
	for _, term := range splitList(bounds) {
		number := strings.TrimLeft(term, "<>=!")
		bound, err := version.NewSemver(strings.TrimSpace(number))
		if err != nil || !satisfiesOperator(strings.TrimSuffix(term, number), v.Compare(bound)) {
			return false
		}
	}
	return true
}

func splitList(list string) []string {
	all := strings.Split(list, ",")
	for i := range all {
		all[i] = strings.TrimSpace(all[i])
	}
	return all
}

// countCommon counts the elements of right that are in left. Both are comma-separated lists.
func countCommon(left, right string) int {
	have := splitList(left)
	return len(slices.DeleteFunc(splitList(right), func(e string) bool { return !slices.Contains(have, e) }))
}

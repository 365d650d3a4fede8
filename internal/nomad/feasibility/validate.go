package feasibility

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"

	"github.com/hashicorp/go-version"
)

// maxPatternSize limits the total number of instructions in the compiled regular expressions of a list of
// constraints. The time to match each node is proportional to it.
const maxPatternSize = 1000

var (
	nodeVariable = regexp.MustCompile(`^\$\{((attr|meta)\.[^{}]+|node\.(unique\.id|unique\.name|datacenter|class|pool))\}$`)
	operators    = []string{
		"=", "==", "is", "!=", "not", "<", "<=", ">", ">=", "regexp", "version", "semver",
		"set_contains", "set_contains_all", "set_contains_any", "is_set", "is_not_set", "distinct_hosts",
	}
)

// Validate returns an error for a malformed constraint. Use it for constraints that are never submitted to Nomad,
// which would validate them. Compile reports no errors: it counts an unknown operator as met, and a malformed operand
// as unmet.
func Validate(constraints []Constraint) error {
	size := 0
	for _, c := range constraints {
		if err := c.validate(); err != nil {
			return fmt.Errorf("%q: %w", c.String(), err)
		}
		if c.Operator != "regexp" || isVariable(c.Value) {
			continue
		}
		n, err := patternSize(c.Value)
		if err != nil {
			return fmt.Errorf("%q: %w", c.String(), err)
		}
		size += n
		if size > maxPatternSize {
			return fmt.Errorf("the regular expressions compile to more than %d instructions; simplify them, or use set_contains_any", maxPatternSize)
		}
	}
	return nil
}

func isVariable(operand string) bool { return strings.HasPrefix(operand, "${") }

func (c Constraint) validate() error {
	if !slices.Contains(operators, c.Operator) {
		return fmt.Errorf("the operator must be one of %s", strings.Join(operators, ", "))
	}
	for _, operand := range []string{c.Attribute, c.Value} {
		if isVariable(operand) && !nodeVariable.MatchString(operand) {
			return errors.New("a variable must be ${attr.NAME}, ${meta.NAME}, ${node.unique.id}, ${node.unique.name}, ${node.datacenter}, ${node.class} or ${node.pool}")
		}
	}
	switch unary := c.Operator == "is_set" || c.Operator == "is_not_set"; {
	case c.Operator == "distinct_hosts":
	case !isVariable(c.Attribute) && (!isVariable(c.Value) || unary || c.Operator == "regexp"):
		return errors.New("the attribute must be a node variable, such as ${meta.rack}")
	case unary != (c.Value == ""):
		return errors.New("is_set and is_not_set take no value, and all other operators need one")
	case (c.Operator == "version" || c.Operator == "semver") && !isVariable(c.Value):
		_, err := version.NewConstraint(c.Value)
		if err == nil && c.Operator == "semver" && strings.Contains(c.Value, "~>") {
			err = errors.New("~> needs the operator version")
		}
		return err
	}
	return nil
}

func patternSize(pattern string) (int, error) {
	parsed, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return 0, err
	}
	program, err := syntax.Compile(parsed.Simplify())
	if err != nil {
		return 0, err
	}
	return len(program.Inst), nil
}

// NamesNodes reports whether the constraint selects nodes by their identity, so that no new node can meet it.
func (c Constraint) NamesNodes() bool {
	identity := c.Attribute == "${node.unique.id}" || c.Attribute == "${node.unique.name}" || c.Attribute == "${attr.unique.hostname}"
	return identity && !isVariable(c.Value) && slices.Contains([]string{"=", "==", "is", "set_contains", "set_contains_all", "set_contains_any"}, c.Operator)
}

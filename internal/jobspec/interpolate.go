package jobspec

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

// A Nomad client evaluates the strings in config as HCL templates. In env and meta, it only replaces
// known names, and there are no escapes.
var (
	configSequence = regexp.MustCompile(`\$\$\{|%%\{|\$\{\s*(?:([\w.-]+)|env\["([^"]+)"\])\s*\}|[$%]\{`)
	envReference   = regexp.MustCompile(`\$\{([\w.-]+)\}`)
)

// alwaysInherited are the variables that every node gives a task without an image.
var alwaysInherited = []string{"PATH", "HOME", "USER", "LOGNAME", "TMPDIR"}

// interpolate evaluates a string of the task's config.
func (t *translation) interpolate(text string, b block, field string) string {
	hasExpression := false
	result := configSequence.ReplaceAllStringFunc(text, func(match string) string {
		switch match {
		case "$${", "%%{":
			return match[1:]
		case "${", "%{":
			hasExpression = true
			return match
		}
		names := configSequence.FindStringSubmatch(match)
		name := names[1] + names[2]
		value, known := t.variable(name, b, field)
		if !known && t.mayInherit(name) && slices.Contains(alwaysInherited, name) {
			return t.inherit(name, true)
		} else if !known {
			b.refuse(field, "%s is not set: define it in env, or write $%s or, in HCL, $$${%[2]s} for a shell to expand", match, name)
		}
		return value
	})
	if hasExpression {
		t.checkExpression(text, b, field)
	}
	t.protectLiterals(result)
	return result
}

// checkExpression distinguishes HCL expressions from the syntax of other programs, such as ${NAME:-default} or
// ${PIPESTATUS[0]}.
func (t *translation) checkExpression(text string, b block, field string) {
	undefined := func(v hcl.Traversal) bool {
		_, known := t.lookup(v.RootName())
		return !known && !slices.Contains(alwaysInherited, v.RootName()) && !slices.Contains([]string{"attr", "env", "meta", "node"}, v.RootName())
	}
	if parsed, problems := hclsyntax.ParseTemplate([]byte(text), "", hcl.InitialPos); problems.HasErrors() || slices.ContainsFunc(parsed.Variables(), undefined) {
		b.note(field, "Nomad would reject a ${ or %%{ in this value, but gangd passes it to the program")
	} else {
		b.refuse(field, "a node evaluates only plain ${NAME} references: compute the value in a shell, whose own ${...} is written $$${...}")
	}
}

// interpolateEnv evaluates a value of env or meta.
func (t *translation) interpolateEnv(text string, b block, field string) string {
	result := envReference.ReplaceAllStringFunc(text, func(match string) string {
		name := match[2 : len(match)-1]
		value, known := t.variable(name, b, field)
		switch {
		case known:
			return value
		case t.mayInherit(name):
			return t.inherit(name, false)
		case name == "PATH" && t.inContainer:
			b.refuse(field, "neither Nomad nor gangd expands an image's ${PATH}: write the whole value, or extend it in a shell script")
		default:
			b.note(field, "%s is not set here, so it stays as it is written", match)
		}
		return match
	})
	t.protectLiterals(result)
	return result
}

// variable is like lookup, but refuses the names that a gang cannot use.
func (t *translation) variable(name string, b block, field string) (value string, handled bool) {
	value, known := t.lookup(name)
	switch {
	case slices.Contains(t.env.secretNames, name):
		b.refuse(field, "%s is secret, and this value would show it: let the program read it from the environment", name)
	case !known && strings.Contains(name, "."):
		b.refuse(field, "${%s} is not available in a gang: use one of %s", name, strings.Join(slices.Sorted(maps.Keys(taskconfig.NodeVariables)), ", "))
	default:
		return value, known
	}
	return "", true
}

// mayInherit reports whether the node's environment can have a variable that the job does not define.
func (t *translation) mayInherit(name string) bool {
	return t.env.inherits && name != "" && !gang.IsReservedEnv(name) && !notInVariable.MatchString(name)
}

func (t *translation) inherit(name string, emptyIfUnset bool) string {
	t.jobspec.Interpolated = true
	return taskconfig.InheritedReference(name, emptyIfUnset)
}

// protectLiterals keeps the keeper from replacing a literal such as ${RANK} in text, as it would in a gang file.
func (t *translation) protectLiterals(text string) {
	t.jobspec.Interpolated = t.jobspec.Interpolated || taskconfig.DeferRunVariables(text, nil) != text
}

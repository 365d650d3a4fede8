package taskconfig

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Parse parses and validates a config block from a job that Nomad stores. Its values are decoded JSON, in which a
// nested block is an object or a list of one object. Parse returns all validation errors, sorted by attribute name. A
// string with a Nomad variable, ${...}, has a value only on the node, and is validated there.
func Parse(block map[string]any) (Settings, []ValidationError) {
	c := Default()
	var errs []ValidationError
	addError := func(attribute, format string, args ...any) {
		errs = append(errs, ValidationError{attribute, fmt.Sprintf(format, args...)})
	}
	for _, name := range slices.Sorted(maps.Keys(block)) {
		if !slices.ContainsFunc(Attributes, func(a Attribute) bool { return a.Name == name }) {
			addError(name, "unknown attribute; valid attributes: %s", strings.Join(attributeNames(), ", "))
		}
	}
	invalid := make(map[string]bool)
	for _, a := range Attributes {
		if value := block[a.Name]; value != nil {
			if problem := c.read(a, value); problem != "" {
				invalid[a.Name] = true
				addError(a.Name, "%s", problem)
			}
		}
	}
	s, settingsErrs := c.Settings()
	for _, settingsErr := range settingsErrs {
		if !invalid[settingsErr.Attribute] {
			errs = append(errs, settingsErr)
		}
	}
	slices.SortStableFunc(errs, func(x, y ValidationError) int { return strings.Compare(x.Attribute, y.Attribute) })
	return s, errs
}

func attributeNames() []string {
	out := make([]string, len(Attributes))
	for i, a := range Attributes {
		out[i] = a.Name
	}
	return out
}

// read stores the value of an attribute in c, or returns a description of the problem.
func (c *Config) read(a Attribute, value any) (problem string) {
	switch a.Kind {
	case KindList:
		list, ok := value.([]any)
		if !ok {
			return fmt.Sprintf("expected a list of strings, found %s", kindOf(value))
		}
		texts := make([]string, len(list))
		for i, v := range list {
			texts[i], ok = textOf(v)
			if !ok {
				return fmt.Sprintf("expected a list of strings, found %s at index %d", kindOf(v), i)
			}
		}
		*c.listField(a.Name) = texts
		return ""
	case KindVariables:
		return c.readVariables(a, value)
	}
	text, ok := textOf(value)
	switch {
	case !ok:
		return fmt.Sprintf("expected a string, found %s", kindOf(value))
	case !needsInterpolation(text) || a.Name == "run_as" || a.Name == "private_network" || a.Name == LoadTogether: // Settings validates these
		*c.stringField(a.Name) = text
	case a.Name == "ready_timeout":
		return fmt.Sprintf("%q contains a variable: use a literal duration, because gangd evaluates it rather than the node", text)
	case a.Name == ParkMemory:
		return fmt.Sprintf("%q contains a variable: use a literal size, because gangd evaluates it rather than the node", text)
	case a.Name == "image":
		return fmt.Sprintf("%q contains a variable: use a literal reference, because gangd pulls the image rather than the node", text)
	case a.Required:
		*c.stringField(a.Name) = text // only its presence can be checked here
	}
	return ""
}

func (c *Config) readVariables(a Attribute, value any) string {
	if list, ok := value.([]any); ok {
		if len(list) > 1 {
			return "duplicate block: merge them into one"
		}
		if len(list) == 0 {
			return ""
		}
		value = list[0]
	}
	block, ok := value.(map[string]any)
	if !ok {
		return fmt.Sprintf("expected a block of variables, found %s", kindOf(value))
	}
	c.Env = make(map[string]string, len(block))
	for _, name := range slices.Sorted(maps.Keys(block)) {
		text, ok := textOf(block[name])
		if !ok {
			return fmt.Sprintf("expected a string for %s, found %s", name, kindOf(block[name]))
		}
		c.Env[name] = text
	}
	return ""
}

// needsInterpolation reports whether text contains expressions that the Nomad client has yet to evaluate.
func needsInterpolation(text string) bool {
	return strings.Contains(text, "${") || strings.Contains(text, "%{")
}

// textOf converts a primitive value to a string, as HCL does.
func textOf(value any) (string, bool) {
	switch v := value.(type) {
	case string:
		return v, true
	case bool:
		return strconv.FormatBool(v), true
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 64), true
	case int:
		return strconv.Itoa(v), true
	}
	return "", false
}

func kindOf(value any) string {
	switch value.(type) {
	case nil:
		return "null"
	case string, bool, float64, int:
		text, _ := textOf(value)
		return strconv.Quote(text)
	case []any:
		return "a list"
	}
	return "a block"
}

package attrs

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/gang"
)

// Attribute is one row of the table.
type Attribute struct {
	Name     string
	Form     Form
	Required bool
	// Scenario is true if the gangs of scenarios have the attribute too.
	Scenario bool
	// Set is nil for a block.
	Set decode.Setter
	// Block enables a nested block in the draft, and returns its attributes.
	Block func() []Attribute
	// NoMeta and NoHandle say why a meta key or a handle cannot set the attribute, and what to do instead.
	NoMeta, NoHandle string
	// Default and Doc are Markdown for the reference. A Default that is an HCL literal is tested against the reader.
	Default, Doc string
}

// Form is an attribute's type, for readers that get values as strings.
type Form uint8

// The forms. Durations and sizes are Text.
const (
	Text Form = iota
	Integer
	Bool
	List
	Pairs  // an object that can also be written as "KEY=VALUE,KEY=VALUE"
	Object // any other object, or a block
)

// ByName returns the table for readers that only translate attributes. Its setters write to a discarded draft.
func ByName() map[string]Attribute {
	d := Draft{Spec: new(gang.Spec)}
	table := make(map[string]Attribute)
	for _, a := range append(d.Attributes(), d.Name()) {
		table[a.Name] = a
	}
	return table
}

// Parse converts a string to the value that a JSON gang file would have. Nil leaves the attribute unset.
func (f Form) Parse(text string) (value any, err error) {
	switch f {
	case Integer:
		value, err = strconv.Atoi(text)
		if err != nil {
			err = fmt.Errorf("%q is not a whole number", text)
		}
	case Bool:
		value, err = strconv.ParseBool(text)
		if err != nil {
			err = fmt.Errorf(`%q is neither "true" nor "false"`, text)
		}
	case List:
		value = strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ' ' })
	case Pairs:
		return parsePairs(text)
	default:
		value = text
	}
	return value, err
}

func parsePairs(text string) (any, error) {
	pairs := make(map[string]any)
	for pair := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == '\n' }) {
		key, value, found := strings.Cut(pair, "=")
		key = strings.TrimSpace(key)
		switch {
		case pairs[key] != nil:
			return nil, fmt.Errorf("%q is set twice", key)
		case found && key != "":
			pairs[key] = strings.TrimSpace(value)
		case found || key != "":
			return nil, fmt.Errorf("%q is not KEY=VALUE: separate such pairs with commas", strings.TrimSpace(pair))
		}
	}
	if len(pairs) == 0 { // an optional meta key that was not given
		return nil, nil
	}
	return pairs, nil
}

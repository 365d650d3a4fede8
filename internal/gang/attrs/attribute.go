package attrs

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/gang"
)

// Attribute describes one attribute of a gang: its name, type, decoder and documentation.
type Attribute struct {
	Name     string
	Form     Form
	Required bool
	// Scenario is true if the gangs in the simulator's scenario files have the attribute too.
	Scenario bool
	// Set decodes a value and stores it in the draft. It is nil for a block.
	Set decode.Setter
	// Block enables a nested block in the draft, and returns its attributes.
	Block func() []Attribute
	// NoMeta is set if a job's gangd_* meta key cannot set the attribute, and NoHandle if a handle cannot. Each text
	// gives the reason, and says what to do instead.
	NoMeta, NoHandle string
	// Default and Doc are Markdown for the reference manual. If Default is an HCL literal, a test checks that the
	// decoder has that default.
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

// ByName returns all attributes, keyed by name. It is for callers that only translate attributes from another format,
// because the setters write to a draft that is discarded.
func ByName() map[string]Attribute {
	d := Draft{Spec: new(gang.Spec)}
	table := make(map[string]Attribute)
	for _, a := range append(d.Attributes(), d.Name()) {
		table[a.Name] = a
	}
	return table
}

// Parse converts a string to the value that a JSON gang file would have. A nil value means that the attribute stays unset.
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

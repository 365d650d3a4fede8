package runfile

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
)

// dependency is one use of -after, -after-any or -input.
type dependency struct {
	attribute string
	// input is the name of the input, or "" for the other options.
	input string
	// target is the gang's name or ID. selector is what follows it, such as "[3]" or ".thumbnail".
	target, selector string
}

func newDependency(attribute, input, reference string) dependency {
	end := strings.IndexAny(reference, "[.")
	if end < 0 {
		end = len(reference)
	}
	return dependency{attribute: attribute, input: input, target: reference[:end], selector: reference[end:]}
}

func (o *Options) declareDependencies(flags *flag.FlagSet) {
	adder := func(attribute string) func(string) error {
		return func(reference string) error {
			o.dependencies = append(o.dependencies, newDependency(attribute, "", reference))
			return nil
		}
	}
	flags.Func("after", "Start after `GANG`, the name or ID of a gang or array, has succeeded. May be repeated.", adder("after"))
	flags.Func("after-any", "Start after `GANG` has ended, in any state. May be repeated.", adder("after_any"))
	flags.Func("input", "Wait for a gang or array, as `NAME=GANG`, and get its output in $GANGD_INPUT_DIR/NAME.\n"+
		"With -after-any GANG, elements that did not succeed are left out. May be repeated.", o.addInput)
}

func (o *Options) addInput(text string) error {
	name, reference, hasReference := strings.Cut(text, "=")
	if !hasReference || name == "" {
		return errors.New("expected NAME=GANG, such as runs=sweep")
	}
	input := newDependency("inputs", name, reference)
	if slices.ContainsFunc(o.dependencies, func(d dependency) bool { return d.input == name && d != input }) {
		return fmt.Errorf("another input is named %s", name)
	}
	o.dependencies = append(o.dependencies, input)
	return nil
}

// ResolveDependencies replaces the name of each dependency with the ID that resolve returns. It resolves each name
// once, so that two options with the same name mean the same gang.
func (o *Options) ResolveDependencies(resolve func(name string) (id string, err error)) error {
	ids := make(map[string]string)
	for i, d := range o.dependencies {
		if d.target == "" { // as a prefix, it would match any gang
			return fmt.Errorf("%s: the gang's name is empty", o.Origin(d.attribute))
		}
		if ids[d.target] == "" {
			id, err := resolve(d.target)
			if err != nil {
				return fmt.Errorf("%s: %w", o.Origin(d.attribute), err)
			}
			ids[d.target] = id
		}
		o.dependencies[i].target = ids[d.target]
	}
	return nil
}

// setDependencies adds the attributes after, after_any and inputs to out.
func (o *Options) setDependencies(out *object) {
	lists := make(map[string][]string)
	inputs := make(map[string]string)
	for _, d := range o.dependencies {
		if d.input != "" {
			inputs[d.input] = d.target + d.selector
		} else {
			lists[d.attribute] = append(lists[d.attribute], d.target+d.selector)
		}
	}
	out.setList("after", lists["after"])
	out.setList("after_any", lists["after_any"])
	out.setMap("inputs", inputs)
}

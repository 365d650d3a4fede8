package cmdline

import (
	"errors"
	"flag"
	"strings"
)

// StringList is a flag.Value for an option that may be repeated.
type StringList []string

func (l *StringList) String() string { return strings.Join(*l, ", ") }

// Set appends a value.
func (l *StringList) Set(value string) error {
	*l = append(*l, value)
	return nil
}

// ExactArgs returns an error with the message unless there are n arguments.
func ExactArgs(args []string, n int, message string) error {
	if len(args) != n {
		return errors.New(message)
	}
	return nil
}

// CountTrue returns how many of the conditions hold. It serves to check options that exclude each other.
func CountTrue(conditions ...bool) int {
	n := 0
	for _, holds := range conditions {
		if holds {
			n++
		}
	}
	return n
}

// IsSet reports whether an option was given on the command line.
func IsSet(flags *flag.FlagSet, name string) (set bool) {
	flags.Visit(func(f *flag.Flag) { set = set || f.Name == name })
	return set
}

// SingleValueVar declares a filter option that rejects an empty or repeated value. Otherwise an unset shell variable
// would select everything.
func SingleValueVar[S ~string](flags *flag.FlagSet, into *S, name, usage string) {
	flags.Func(name, usage, func(value string) error {
		switch {
		case strings.Trim(value, ", ") == "":
			return errors.New("must not be empty")
		case *into != "":
			return errors.New("may be given only once")
		}
		*into = S(value)
		return nil
	})
}

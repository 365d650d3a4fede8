package program

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

var assignment = regexp.MustCompile(`^[A-Za-z_]\w*=`)

// CheckWords explains why the first word after the "--" of "gangd run" is no valid name for a program. It replaces
// the gang's own validation error, whose advice suits only files.
func CheckWords(argv []string) error {
	switch {
	case len(argv) == 0:
		return nil
	case strings.HasPrefix(argv[0], "-"):
		return fmt.Errorf("%s is not a program; put gangd's options before --", argv[0])
	case len(argv) == 1 && hasSpace(argv[0]) && strings.ContainsAny(argv[0], "=$"):
		return errors.New(describeUnsplit(argv[0], Options))
	case assignment.MatchString(argv[0]):
		name, _, _ := strings.Cut(argv[0], "=") // the value may be secret
		return fmt.Errorf("no shell interprets the command, so it cannot set %s; pass -env %[1]s=VALUE before --", name)
	}
	return nil
}

func hasSpace(word string) bool { return strings.ContainsAny(word, " \t\n") }

// describeUnsplit describes a whole command line that was given as the name of the program.
func describeUnsplit(command string, syntax Syntax) string {
	const problem = "the whole command line is one word, and no shell splits it; "
	if syntax == Options {
		return problem + "remove its quotes, or put sh -c before it"
	}
	return problem + fmt.Sprintf("set command = %q, and put the other words in args", strings.Fields(command)[0])
}

package run

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/command/internal/display"
)

var (
	// optionWord matches --lr and --lr=1, but not the value -1. assignmentWord matches lr=1, and Hydra's +model.lr=1.
	// The first group of each is the setting's name.
	optionWord     = regexp.MustCompile(`^(--?[\pL_][^=\s]*)(=|$)`)
	assignmentWord = regexp.MustCompile(`^\+{0,2}([\pL_][\w./@-]*)=`)
	// scriptWord matches the argument that ends those of a launcher or an interpreter.
	scriptWord = regexp.MustCompile(`^[^-=][^=]*\.(py|sh)$`)
	// positionalWord matches a number, or a Python script or a data file that is not named as a program.
	positionalWord = regexp.MustCompile(`^(\.?\d[\d.e+-]*|[^/]+\.py|.+\.(json|toml|ya?ml|csv|txt))$`)
	// shellName and inlineScriptOption match a shell that gets its script as an argument, as in bash -ec SCRIPT.
	shellName          = regexp.MustCompile(`^(ba|da|z|k)?sh$`)
	inlineScriptOption = regexp.MustCompile(`^-[a-z]*c[a-z]*$`)
)

// setting is a part of a command line: an option or an assignment, with the words up to the next one.
type setting struct {
	name  string // empty for the words before the first option or assignment
	words []string
}

// isSetting reports whether a word cannot be a command, and so must be meant for the gang's own.
func isSetting(word string) bool { return strings.HasPrefix(word, "-") || strings.Contains(word, "=") }

// isPositional reports whether a word is more likely an argument of the gang's command than a new command.
func isPositional(word, command string) bool {
	return word != command && positionalWord.MatchString(word)
}

// splitSettings divides arguments into settings. The word after an option is its value, even if it looks like an
// assignment.
func splitSettings(args []string) []setting {
	var settings []setting
	awaitsValue := false
	for _, word := range args {
		match := optionWord.FindStringSubmatch(word)
		if match == nil && !awaitsValue {
			match = assignmentWord.FindStringSubmatch(word)
		}
		awaitsValue = match != nil && match[1] == word
		if match != nil {
			settings = append(settings, setting{name: match[1]})
		} else if len(settings) == 0 {
			settings = append(settings, setting{})
		}
		last := &settings[len(settings)-1]
		last.words = append(last.words, word)
	}
	return settings
}

// values returns the number of the setting's values. --lr=1 and --lr 1 both have one.
func (s setting) values() int {
	if s.words[0] == s.name {
		return len(s.words) - 1
	}
	return len(s.words)
}

// changeSettings returns args with each setting in changes in place of the one of the same name, or else at the end.
// It fails wherever the result would depend on how the program parses its arguments. command is empty if it is the
// template's.
func changeSettings(command string, args, changes []string) ([]string, error) {
	if command == "" && args == nil {
		return nil, errors.New("the gang's arguments are its template's, so gangd cannot change one of them")
	}
	if hasInlineScript(command, args) {
		return nil, errors.New("the gang's command is a shell script, which would ignore further arguments")
	}
	start := programArgsStart(args)
	if slices.Contains(args[start:], "--") {
		return nil, errors.New("the gang's arguments contain --, so it is unclear on which side the change belongs")
	}
	settings := splitSettings(args[start:])
	var added []setting
	changed := make(map[string]bool)
	for _, change := range splitSettings(changes) {
		named := func(s setting) bool { return s.name == change.name }
		at := slices.IndexFunc(settings, named)
		switch {
		case change.name == "" || change.name[0] != '-' && change.values() > 1:
			return nil, fmt.Errorf("%q is neither an option, nor its value, nor NAME=VALUE", change.words[len(change.words)-1])
		case at < 0:
			added = append(added, change)
		case changed[change.name] || slices.ContainsFunc(settings[at+1:], named):
			return nil, fmt.Errorf("%s occurs more than once, so it is unclear which to replace", change.name)
		case settings[at].values() != change.values():
			return nil, fmt.Errorf("it is unclear how much of %q to replace", display.ShellWords(settings[at].words))
		default:
			settings[at] = change
			changed[change.name] = true
		}
	}
	result := slices.Clone(args[:start])
	for _, s := range slices.Concat(settings, added) {
		result = append(result, s.words...)
	}
	return result, nil
}

// hasInlineScript reports whether a shell runs one of the arguments as its script. The template's command may be a shell.
func hasInlineScript(command string, args []string) bool {
	inShellOptions := command == "" || shellName.MatchString(path.Base(command))
	for _, word := range args {
		if inShellOptions && inlineScriptOption.MatchString(word) {
			return true
		}
		inShellOptions = shellName.MatchString(path.Base(word)) || inShellOptions && !scriptWord.MatchString(word)
	}
	return false
}

// programArgsStart returns the index of the first argument after the script or Python module, or 0 if there is neither.
// The options before it belong to a launcher, such as torchrun.
func programArgsStart(args []string) int {
	for i, word := range args {
		if scriptWord.MatchString(word) || i > 0 && args[i-1] == "-m" {
			return i + 1
		}
	}
	return 0
}

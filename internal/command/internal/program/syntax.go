package program

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// Syntax is the way in which the user described the gang. Remedies are written in it.
type Syntax int

// The syntaxes.
const (
	Options Syntax = iota // the options of "gangd run"
	GangFile
	NomadJob
)

// assign returns the words that tell the user to give an attribute a value.
func (s Syntax) assign(attribute, value string) string {
	switch {
	case s == Options:
		return fmt.Sprintf("pass -%s %s", attribute, shellQuote(value))
	case s == NomadJob:
		return fmt.Sprintf("add gangd_%s = %q to meta", attribute, value)
	case attribute == gang.FieldInclude:
		return fmt.Sprintf("add include = [%q]", value)
	}
	return fmt.Sprintf("add %s = %q", attribute, value)
}

var plainWord = regexp.MustCompile(`^[\w./:=,@+-]+$`)

func shellQuote(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

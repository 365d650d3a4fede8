package taskconfig

import (
	"fmt"
	"regexp"
	"strings"
)

const (
	shell       = `(a|ba|da|k|z)?sh`
	interpreter = `(` + shell + `( [-+]\S*( \w+)?)*|python[\d.]*( -[^m\s]\S*( \w+)?)*) -[a-zA-Z]*c[a-zA-Z]*` // -m ends Python's options
)

var (
	// beforeScript matches the arguments that precede an inline script, such as "bash -o pipefail -ec".
	beforeScript = regexp.MustCompile(`(^|[/ ])` + interpreter + `( -\S*)*$`)
	scriptParam  = regexp.MustCompile(`(["']?)\$\{gangd\.(GANGD_PARAM\w*)\}(["']?)`)
	// beforeUnquotedWord matches the start of a script if the word that follows is certainly outside quotes, comments
	// and here documents.
	beforeUnquotedWord = regexp.MustCompile(`^([^'"\\\x60#<]|\\\n|'[^'\\]+'|"[^"\\\x60(]+")*[\s=(]$`)
	plainWord          = regexp.MustCompile(`^[\pL\pN_.,:/=+@%-]*$`)
	// reparsingScript matches a script that may pass a quoted word to another interpreter.
	reparsingScript = regexp.MustCompile(`(^|[\n;&|(){!]|\b(if|then|else|do|time|command) )\s*eval\s|` +
		`(^|[\s;&|(/])(ssh\s|su\s|` + interpreter + `\s)|\|\s*(\S*/)?` + shell + `(\s|$)`)
)

// CheckScriptParams rejects params that ExpandRunVariables would inject as code into an inline script in argv. Such a
// param must be a plain word, unless all of these hold: the reference is quoted, the value cannot close the quotes or
// expand, and the script does not parse it again.
func CheckScriptParams(argv []string, values map[string]string) error {
	for i, arg := range argv {
		for _, match := range scriptParam.FindAllStringSubmatchIndex(arg, -1) {
			quote := arg[match[2]:match[3]]
			name := arg[match[4]:match[5]]
			value := values[name]
			if quote != "" && quote == arg[match[6]:match[7]] && !reparsingScript.MatchString(arg) {
				if !strings.ContainsAny(value, quote+"$`\\") && beforeUnquotedWord.MatchString(arg[:match[0]]) {
					continue
				}
				value = strings.ReplaceAll(value, " ", "")
			}
			if !plainWord.MatchString(value) && beforeScript.MatchString(strings.Join(argv[:i], " ")) {
				return fmt.Errorf(`${%s} has spaces or special characters, and is part of a script that must not run tenants' code: `+
					`remove them, or ask an operator to write "$%[1]s" in the template`, name)
			}
		}
	}
	return nil
}

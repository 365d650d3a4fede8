package taskconfig

import (
	"fmt"
	"regexp"
	"strings"
)

var (
	// beforeScript matches the arguments that precede an inline script, such as "bash -o pipefail -ec".
	beforeScript = regexp.MustCompile(`(^|[/ ])((a|ba|da|k|z)?sh|python[\d.]*)( [-+]\S*( \w+)?)* -[a-zA-Z]*c[a-zA-Z]*( -\S*)*$`)
	scriptParam  = regexp.MustCompile(`(["']?)\$\{gangd\.(GANGD_PARAM\w*)\}(["']?)`)
	plainWord    = regexp.MustCompile(`^[\pL\pN_.,:/=+@%-]*$`)
)

// CheckScriptParams refuses params that ExpandRunVariables would turn into code of an inline script in argv.
// They must be plain words, or several of them if the reference is quoted.
func CheckScriptParams(argv []string, values map[string]string) error {
	for i, arg := range argv {
		for _, match := range scriptParam.FindAllStringSubmatch(arg, -1) {
			name, value := match[2], values[match[2]]
			if match[1] != "" && match[1] == match[3] {
				value = strings.ReplaceAll(value, " ", "")
			}
			if !plainWord.MatchString(value) && beforeScript.MatchString(strings.Join(argv[:i], " ")) {
				return fmt.Errorf(`${%s} has spaces or special characters, and is part of a script that runs as root: `+
					`remove them, or ask an operator to write "$%[1]s" in the template`, name)
			}
		}
	}
	return nil
}

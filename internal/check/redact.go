package check

import (
	"regexp"
	"strings"
)

const redacted = "[redacted]"

// minSecretLength keeps a value such as "1" from matching ordinary text.
const minSecretLength = 8

// secretWords mark the name of a variable or URL parameter as secret.
const secretWords = `(?i:token|secret|password|credential|key|signature)`

var (
	secretName       = regexp.MustCompile(secretWords)
	secretAssignment = regexp.MustCompile(`(` + secretWords + `\w*=)("[^"]*"|'[^']*'|[^\s&"']+)`)
	urlUser          = regexp.MustCompile(`(://)[^/\s]+@`)
	gangdToken       = regexp.MustCompile(`\bgangd_[0-9a-v_]{40,}`)
)

// Redact removes credentials from another program's message, such as a blob store's error or the last output of a
// rank. It removes:
//   - gangd's tokens
//   - the user and password of a URL
//   - the VALUE in NAME=VALUE, if NAME suggests a secret
//   - the values of the variables in environ whose names suggest a secret
func Redact(message string, environ []string) string {
	for _, variable := range environ {
		name, value, _ := strings.Cut(variable, "=")
		if secretName.MatchString(name) && len(value) >= minSecretLength {
			message = strings.ReplaceAll(message, value, redacted)
		}
	}
	message = secretAssignment.ReplaceAllString(message, "${1}"+redacted)
	message = urlUser.ReplaceAllString(message, "${1}"+redacted+"@")
	return gangdToken.ReplaceAllString(message, redacted)
}

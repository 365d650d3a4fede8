package credential

import "regexp"

// minSettingBytes excludes values such as "true" and "None".
const minSettingBytes = 7

// Patterns for the name of a setting, or of a file that holds one value.
var (
	secretLabel = regexp.MustCompile(`(?i)(token|secret|password|passwd|(^|[_-])pass|[_-]pwd|(api|access|secret)[_-]?key|\.key)$`)
	keyLabel    = regexp.MustCompile(`(?i)key$`)
	// harmlessLabel matches a tokenizer's special tokens, and keys that unlock nothing.
	harmlessLabel = regexp.MustCompile(`(?i)(^|[._-])((bos|eos|pad|unk|sep|cls|mask)_token|(answer|cache|public)[_-]key)$`)
)

// Patterns for content.
var (
	setting     = regexp.MustCompile(`(?i)([\w.-]*(?:token|secret|password|passwd|pass|pwd|key))["']?[ \t]*[=:][ \t]*["']?([^\s"',]+)`)
	urlPassword = regexp.MustCompile(`://[^\s:/@]*:([^\s/@]+)@`)
	oneWord     = regexp.MustCompile(`^[!-~]+$`)
	// generated matches random text. Most things that are called a key are names or paths instead.
	generated = regexp.MustCompile(`[A-Za-z0-9+]{20}`)
	// placeholder matches a variable, a template, a relative path, or a request to fill the value in.
	placeholder = regexp.MustCompile("^[$<{[(%`~.*!]|" +
		`(?i)^password$|(^|[_-])(your|here|change[_-]?me|replace|example|placeholder|dummy|x{3,})($|[_-])|\.\.\.`)
)

// isSecret reports whether value is a secret, given the name under which it is kept.
func isSecret(label string, value []byte) bool {
	if harmlessLabel.MatchString(label) || !oneWord.Match(value) || placeholder.Match(value) {
		return false
	}
	if generated.Match(value) {
		return secretLabel.MatchString(label) || keyLabel.MatchString(label)
	}
	isPath := value[0] == '/'
	return secretLabel.MatchString(label) && !isPath
}

// hasSecretSetting reports whether text assigns a secret to a name, or has a URL with a password.
func hasSecretSetting(text []byte) bool {
	for _, match := range setting.FindAllSubmatch(text, -1) {
		if len(match[2]) >= minSettingBytes && isSecret(string(match[1]), match[2]) {
			return true
		}
	}
	for _, match := range urlPassword.FindAllSubmatch(text, -1) {
		if !placeholder.Match(match[1]) {
			return true
		}
	}
	return false
}

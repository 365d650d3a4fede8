package credential

import (
	"bytes"
	"crypto/x509"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/auth"
)

// installedPackage matches the paths of Python and Node.js packages, whose test keys are public.
var installedPackage = regexp.MustCompile(`(^|/)(site-packages|dist-packages|node_modules|lib/python3[.0-9]*)/`)

// toolLogins are the ends of paths whose last element alone says nothing.
var toolLogins = []string{
	".kube/config", ".docker/config.json", "/gh/hosts.yml", "huggingface/stored_tokens",
	"gcloud/credentials.db", "gcloud/access_tokens.db", ".azure/msal_token_cache.json", ".azure/accessTokens.json",
}

// privateDirs hold nothing that a program needs, except credentials.
var privateDirs = []string{".ssh", ".aws", ".gnupg"}

// Patterns for a file's name in lower case.
var (
	credentialName = regexp.MustCompile(`^(\.env([._~-].*)?|\.envrc(\..+)?|[._]netrc|\.git-credentials|\.pypirc|\.pgpass|\.s3cfg|\.boto|` +
		`kaggle\.json|rclone\.conf|application_default_credentials\.json|id_(rsa|dsa|ecdsa|ed25519)(_sk)?|.+\.(p12|pfx))$`)
	// publicName matches examples, encrypted copies, and the public half of a key pair.
	publicName = regexp.MustCompile(`(^|[._-])(example|sample|template|dist|defaults|schema|gpg|enc|pub|public|truststore|known_hosts|authorized_keys)($|[._-])`)
	// These names are also used for other things, such as Keynote presentations, so the content decides.
	oneSecretName = regexp.MustCompile(`(\.key|(^|[._-])(token|api[_-]?key)(\.txt)?)$`)
	settingsName  = regexp.MustCompile(`(\.env|^\.npmrc|^\.?(credentials|secrets?|client_secret.*)(\.(json|ya?ml|toml|ini))?)$`)
)

// Patterns for content.
var (
	oneWord       = regexp.MustCompile(`^[\w+/=.:-]+$`)
	secretSetting = regexp.MustCompile(`(?i)(token|secret|password|(api|access|secret)_?key)["']?[ \t]*[=:][ \t]*["']?[\w+/-]{7}`)
	keyFileStart  = regexp.MustCompile(`^` + pemHeader + `\r?\n`)
	// embeddedKey needs a whole key, so it does not match code that parses keys, or an abridged example.
	// The backslash is for a key in a JSON string. The shortest key, of Ed25519, has 64 characters.
	embeddedKey = regexp.MustCompile(pemHeader + `(\s+[\w-]+: .*)*[\s\\]+([A-Za-z0-9+/=][\s\\]*){64,}-----END `)
)

const (
	pemHeader = `-----BEGIN [A-Z0-9 ]*PRIVATE KEY( BLOCK)?-----`
	// maxDERBytes is above the size of an RSA key of 16,384 bits.
	maxDERBytes = 16 << 10
)

// kindOf describes the credential that a file is, or returns "". text is head, decoded.
func kindOf(name string, head, text []byte) string {
	var kind string
	text = bytes.TrimSpace(text)
	switch {
	case isPrivateKey(text) || isDERKey(head):
		kind = "a private key"
	case bytes.HasPrefix(text, []byte("gangd_")) && auth.IsSecret(string(text)):
		kind = "a gangd token"
	case hasCredentialName(name, text):
		kind = "credentials"
	}
	if kind == "" || installedPackage.MatchString(name) {
		return ""
	}
	return kind
}

func hasCredentialName(name string, text []byte) bool {
	base := strings.ToLower(path.Base(name))
	matches := credentialName.MatchString(base) ||
		IsInPrivateDir(name) ||
		slices.ContainsFunc(toolLogins, func(end string) bool { return strings.HasSuffix(name, end) }) ||
		oneSecretName.MatchString(base) && oneWord.Match(text) ||
		settingsName.MatchString(base) && secretSetting.Match(text)
	return matches && !publicName.MatchString(base)
}

// IsInPrivateDir reports whether a slash-separated path is, or is below, a directory of credentials such as .ssh.
func IsInPrivateDir(name string) bool {
	for part := range strings.SplitSeq(name, "/") {
		if slices.Contains(privateDirs, part) {
			return true
		}
	}
	return false
}

func isPrivateKey(text []byte) bool {
	if bytes.HasPrefix(text, []byte("PuTTY-User-Key-File-")) {
		return true
	}
	return bytes.Contains(text, []byte("PRIVATE KEY")) && (keyFileStart.Match(text) || embeddedKey.Match(text))
}

func isDERKey(content []byte) bool {
	const sequenceTag = 0x30
	if len(content) == 0 || len(content) > maxDERBytes || content[0] != sequenceTag {
		return false
	}
	_, pkcs8Err := x509.ParsePKCS8PrivateKey(content)
	_, rsaErr := x509.ParsePKCS1PrivateKey(content)
	_, ecErr := x509.ParseECPrivateKey(content)
	return pkcs8Err == nil || rsaErr == nil || ecErr == nil
}

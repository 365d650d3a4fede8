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

// toolLogins are path suffixes of credential files whose base name alone is not distinctive.
var toolLogins = []string{
	".kube/config", ".docker/config.json", "/gh/hosts.yml", "huggingface/stored_tokens",
	"gcloud/credentials.db", "gcloud/access_tokens.db", ".azure/msal_token_cache.json", ".azure/accessTokens.json",
}

// privateDirs hold nothing that a program needs, except credentials.
var privateDirs = []string{".ssh", ".aws", ".gnupg"}

// Patterns for a file's name in lower case.
var (
	credentialName = regexp.MustCompile(`^(\.envrc(\..+)?|[._]netrc|\.git-credentials|\.pypirc|\.pgpass|\.s3cfg|\.boto|` +
		`\.databrickscfg|\.modal\.toml|kaggle\.json|rclone\.conf|application_default_credentials\.json|(.*[._-])?kubeconfig(\.ya?ml)?|` +
		`id_(rsa|dsa|ecdsa|ed25519)(_sk)?|.+\.(p12|pfx|tfstate|tfstate\.backup))$`)
	dotenvName = regexp.MustCompile(`^\.env([._~-].*)?$`)
	// publicName matches examples, encrypted copies, and the public half of a key pair.
	publicName = regexp.MustCompile(`(^|[._-])(example|sample|template|defaults|schema|gpg|enc|pub|public|truststore|known_hosts|authorized_keys)($|[._-])|\.dist$`)
	// settingsName matches the names, without their formatExtension, that both credentials and harmless settings
	// files use. For such a file, the content decides whether it is a credential.
	settingsName = regexp.MustCompile(`(^|[._-])((set)?env|npmrc|clearml|token|(api)?keys?)$|^\.env[._-]|` +
		`(^|[._-])(secrets?|credentials?|creds|passwords?)([_-][^.]*|\.(local|dev|prod))?$|\.googleusercontent\.com$`)
	// formatExtension matches the formats of settings. Source code is not among them.
	formatExtension = regexp.MustCompile(`\.(txt|sh|json|ya?ml|toml|ini|cfg|conf)$`)
)

// Patterns for content.
var (
	// dvcSecret matches the secret options of DVC's remotes whose values hasSecretSetting would not recognize.
	dvcSecret    = regexp.MustCompile(`(?m)^\s*(connection_string|account_key|passphrase|secret_access_key|sas_token)\s*=\s*\S`)
	keyFileStart = regexp.MustCompile(`^` + pemHeader + `\r?\n`)
	// embeddedKey needs a whole key, so it does not match code that parses keys, or an abridged example.
	// The backslash is for a key in a JSON string. The shortest key, of Ed25519, has 64 characters.
	embeddedKey = regexp.MustCompile(pemHeader + `(\s+[\w-]+: .*)*[\s\\]+([A-Za-z0-9+/=][\s\\]*){64,}-----END `)
)

const (
	pemHeader = `-----BEGIN [A-Z0-9 ]*PRIVATE KEY( BLOCK)?-----`
	// maxDERBytes is above the size of an RSA key of 16,384 bits.
	maxDERBytes = 16 << 10
)

// kindOf returns the kind of credential that a file holds, or "". text is the decoded form of head.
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
	if len(text) == 0 || publicName.MatchString(base) {
		return false
	}
	if strings.HasSuffix("/"+name, "/.dvc/config.local") { // DVC keeps both credentials and harmless settings there
		return hasSecretSetting(text) || dvcSecret.Match(text)
	}
	stem := formatExtension.ReplaceAllString(base, "")
	return credentialName.MatchString(base) ||
		dotenvName.MatchString(base) && stem == base ||
		IsInPrivateDir(name) ||
		slices.ContainsFunc(toolLogins, func(end string) bool { return strings.HasSuffix(name, end) }) ||
		settingsName.MatchString(stem) && (isSecret(stem, text) || hasSecretSetting(text))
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

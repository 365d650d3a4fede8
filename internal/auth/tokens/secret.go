package tokens

import (
	"fmt"
	"io"
	"os"
	"strings"
)

// Lengths of a secret in a file, in bytes.
const (
	minSecretBytes = 32
	maxSecretBytes = 1024
)

// ReadSecret reads a secret from a file that nobody but its owner may read.
func ReadSecret(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", fmt.Errorf("read a token: %w", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return "", fmt.Errorf("read a token: %w", err)
	}
	if mode := info.Mode().Perm(); mode&0o077 != 0 {
		return "", fmt.Errorf("read a token: %s can be read by others than its owner (mode %04o): chmod 600 %s, and make a new token if others may have read this one", path, mode, path)
	}
	text, err := io.ReadAll(io.LimitReader(f, maxSecretBytes+1))
	if err != nil {
		return "", fmt.Errorf("read a token: %w", err)
	}
	secret := strings.TrimSpace(string(text))
	switch {
	case len(text) > maxSecretBytes:
		return "", fmt.Errorf("read a token: %s has more than %d bytes: it is to hold a token, and nothing else", path, maxSecretBytes)
	case len(secret) < minSecretBytes, strings.ContainsFunc(secret, func(r rune) bool { return r <= ' ' || r > '~' }):
		return "", fmt.Errorf("read a token: %s is to hold one word of at least %d letters and digits, as openssl rand -hex 32 prints", path, minSecretBytes)
	}
	return secret, nil
}

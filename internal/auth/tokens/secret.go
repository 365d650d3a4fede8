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

// ReadSecret reads a secret from a file, which must be readable only by its owner.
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
		return "", fmt.Errorf("read a token: %s is accessible to other users (mode %04o): run chmod 600 %s, and replace the token if it may have leaked", path, mode, path)
	}
	text, err := io.ReadAll(io.LimitReader(f, maxSecretBytes+1))
	if err != nil {
		return "", fmt.Errorf("read a token: %w", err)
	}
	secret := strings.TrimSpace(string(text))
	switch {
	case len(text) > maxSecretBytes:
		return "", fmt.Errorf("read a token: %s exceeds %d bytes: the file must contain only the token", path, maxSecretBytes)
	case len(secret) < minSecretBytes, strings.ContainsFunc(secret, func(r rune) bool { return r <= ' ' || r > '~' }):
		return "", fmt.Errorf("read a token: %s must contain one word of at least %d letters and digits; generate one with openssl rand -hex 32", path, minSecretBytes)
	}
	return secret, nil
}

package webhook

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
)

const (
	secretPrefix = "whsec_"
	// The range of key sizes that the specification allows, and the size that NewSecret uses.
	minKeyBytes, maxKeyBytes, newKeyBytes = 24, 64, 32
)

// Secret is the key with which gangd signs messages and a receiver verifies them. Printing it does not reveal the key.
type Secret struct {
	// text is a pointer, because fmt prints an unexported Secret field without calling its String method, but prints
	// only the address of a nested pointer.
	text *string
}

// NewSecret returns a secret of 256 random bits.
func NewSecret() Secret {
	key := make([]byte, newKeyBytes)
	_, _ = rand.Read(key) // never fails
	text := secretPrefix + base64.StdEncoding.EncodeToString(key)
	return Secret{&text}
}

// ParseSecret parses "whsec_" followed by 24 to 64 bytes in base64. Its errors do not include the text.
func ParseSecret(text string) (Secret, error) {
	encoded, prefixed := strings.CutPrefix(text, secretPrefix)
	key, err := base64.StdEncoding.DecodeString(encoded)
	switch {
	// Go's decoder ignores line breaks and nonzero trailing bits, which a receiver's decoder may reject.
	case !prefixed || err != nil || base64.StdEncoding.EncodeToString(key) != encoded:
		return Secret{}, errors.New("invalid webhook secret: expected " + secretPrefix + " followed by padded standard base64")
	case len(key) < minKeyBytes || len(key) > maxKeyBytes:
		return Secret{}, fmt.Errorf("invalid webhook secret: the key has %d bytes, want %d to %d", len(key), minKeyBytes, maxKeyBytes)
	}
	return Secret{&text}, nil
}

// Reveal returns the secret in the form that ParseSecret reads, or "" for the zero Secret.
func (s Secret) Reveal() string {
	if s.text == nil {
		return ""
	}
	return *s.text
}

// String returns a placeholder, so that the key does not appear in logs.
func (s Secret) String() string { return secretPrefix + "(hidden)" }

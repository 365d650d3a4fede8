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
	// What the scheme takes, and what NewSecret makes.
	minKeyBytes, maxKeyBytes, newKeyBytes = 24, 64, 32
)

// Secret is the key that gangd signs with and a receiver checks by. Printed it tells nothing.
type Secret struct {
	// fmt prints what lies in a field without asking for its String, but only the address of
	// what a pointer leads to.
	text *string
}

// NewSecret makes one of 256 random bits.
func NewSecret() Secret {
	key := make([]byte, newKeyBytes)
	_, _ = rand.Read(key) // never fails
	text := secretPrefix + base64.StdEncoding.EncodeToString(key)
	return Secret{&text}
}

// ParseSecret reads whsec_ and 24 to 64 bytes in base64. Its errors do not repeat the text.
func ParseSecret(text string) (Secret, error) {
	encoded, prefixed := strings.CutPrefix(text, secretPrefix)
	key, err := base64.StdEncoding.DecodeString(encoded)
	switch {
	// The decoder passes over line breaks and stray last bits, which other receivers may not.
	case !prefixed || err != nil || base64.StdEncoding.EncodeToString(key) != encoded:
		return Secret{}, errors.New("invalid webhook secret: expected " + secretPrefix + " followed by padded standard base64")
	case len(key) < minKeyBytes || len(key) > maxKeyBytes:
		return Secret{}, fmt.Errorf("invalid webhook secret: the key has %d bytes, want %d to %d", len(key), minKeyBytes, maxKeyBytes)
	}
	return Secret{&text}, nil
}

// Reveal gives the secret as ParseSecret reads it, and "" for the zero Secret.
func (s Secret) Reveal() string {
	if s.text == nil {
		return ""
	}
	return *s.text
}

// String implements fmt.Stringer, for logs.
func (s Secret) String() string { return secretPrefix + "(hidden)" }

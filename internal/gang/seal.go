package gang

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
)

// SealKey is the secret with which leaders seal their terms. It lies in Consul, where no
// node reads it, and is in each snapshot of it.
type SealKey string

// SealKeyName is where the SealKey lies, below gangd's prefix.
const SealKeyName = "seal"

// Sealed is a fence with the proof that a leader had it: whoever shows it was told of that
// term by gangd. The zero value proves nothing.
type Sealed struct {
	Fence
	Seal string
}

// Seal proves a term. Without a key there is no proof.
func (k SealKey) Seal(f Fence) Sealed {
	if k == "" {
		return Sealed{Fence: f}
	}
	sum := hmac.New(sha256.New, []byte(k))
	sum.Write([]byte(f.String()))
	return Sealed{f, hex.EncodeToString(sum.Sum(nil))}
}

// Proves reports whether a seal was made with this key, for its term.
func (k SealKey) Proves(s Sealed) bool {
	return s.Seal != "" && hmac.Equal([]byte(k.Seal(s.Fence).Seal), []byte(s.Seal))
}

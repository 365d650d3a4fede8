package gang

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
)

// SealKey is the secret with which leaders sign their fences. It is stored in Consul, where no node can read it.
// Every Consul snapshot includes it.
type SealKey string

// SealKeyName is the Consul key of the SealKey.
const SealKeyName = "seal"

// Sealed is a fence with its HMAC. If a node presents a valid Sealed, it must have received that fence from a leader.
// The zero value is not valid.
type Sealed struct {
	Fence
	Seal string
}

// Seal signs a fence. With an empty key, the result has no signature.
func (k SealKey) Seal(f Fence) Sealed {
	if k == "" {
		return Sealed{Fence: f}
	}
	sum := hmac.New(sha256.New, []byte(k))
	sum.Write([]byte(f.String()))
	return Sealed{f, hex.EncodeToString(sum.Sum(nil))}
}

// Verify reports whether s has a valid signature for its fence.
func (k SealKey) Verify(s Sealed) bool {
	return s.Seal != "" && hmac.Equal([]byte(k.Seal(s.Fence).Seal), []byte(s.Seal))
}

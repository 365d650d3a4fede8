package gang

import (
	"errors"
	"slices"
)

// Submission identifies the request that created a gang, so that a retry with
// the same idempotency key creates no second one.
type Submission struct {
	// Key is a hash of the caller's tenant and the idempotency key.
	Key string `json:"key"`
	// Digest is a hash of all gangs of the request.
	Digest string `json:"digest"`
	// Nonce distinguishes the original request from its retries.
	Nonce string `json:"nonce"`
}

// Canonical encodes a request for computing its digest. It omits the owner and the git revision, because a retry may
// come from another host, token or checkout. It also omits secret values, because they could be guessed from a stored
// digest.
func Canonical(specs []Spec) []byte {
	specs = slices.Clone(specs)
	for i := range specs {
		specs[i] = *specs[i].WithoutSecrets()
		specs[i].Submitter = ""
		specs[i].User = ""
		specs[i].Source = nil
	}
	return Encode(specs)
}

// ErrKeyReused means that an idempotency key belongs to a different submission.
var ErrKeyReused = errors.New("the idempotency key was already used for a different submission")

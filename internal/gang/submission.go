package gang

import "errors"

// Submission identifies the request that created a gang, so that a retry with
// the same idempotency key creates no second one.
type Submission struct {
	// Key is a hash of the caller's tenant and the idempotency key.
	Key string `json:"key"`
	// Digest is a hash of all gangs of the request.
	Digest string `json:"digest"`
	// Nonce tells the original request from its retries.
	Nonce string `json:"nonce"`
}

// ErrKeyReused means that an idempotency key belongs to a different submission.
var ErrKeyReused = errors.New("the idempotency key was already used for a different submission")

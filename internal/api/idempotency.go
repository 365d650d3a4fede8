package api

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"net/http"

	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// bindIdempotencyKey records the request's Idempotency-Key, if it has one, in specs.
func bindIdempotencyKey(r *http.Request, specs []gang.Spec) error {
	key := r.Header.Get("Idempotency-Key")
	if key == "" {
		return nil
	}
	if len(key) > rest.MaxKeyBytes {
		return rest.Invalid("Idempotency-Key", "Idempotency-Key exceeds %d bytes", rest.MaxKeyBytes)
	}
	submission := &gang.Submission{
		Key:    shortHash([]byte(rest.InfoOf(r).Caller.Tenant + "\x00" + key)),
		Digest: shortHash(gang.Canonical(specs)),
		Nonce:  rand.Text(),
	}
	for i := range specs {
		specs[i].Submission = submission
	}
	return nil
}

func shortHash(data []byte) string {
	sum := sha256.Sum256(data)
	return base64.RawURLEncoding.EncodeToString(sum[:16])
}

// isReplay reports whether g was created by an earlier request, rather than by the current submission.
func isReplay(g ganginfo.Status, current *gang.Submission) bool {
	return current != nil && g.Spec != nil && g.Spec.Submission != nil && g.Spec.Submission.Nonce != current.Nonce
}

package gang

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"strings"
)

// Installation identifies the agents that share a Consul prefix. It is the stamp at the start of
// their lanes' IDs, so Nomad's jobs and the keepers carry it too.
type Installation string

// Installation derives the identity from the key, so a snapshot restores it.
func (k SealKey) Installation() Installation {
	sum := hmac.New(sha256.New, []byte(k))
	sum.Write([]byte("installation"))
	return Installation(encodeID(sum.Sum(nil))[:6])
}

// LaneID derives the ID of the lane that is opened for one member of one attempt, which
// the term of that fence has decided on. Without the fence a lane that Consul has forgotten
// would come back under the same name, while its job and its keeper may still be there.
func (i Installation) LaneID(id ID, fence Fence, attempt, member int) LaneID {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s/%s/%d/%d", id, fence, attempt, member))
	return LaneID(string(i) + "-" + encodeID(sum[:8])[:12])
}

// Installation returns the lane's stamp, or "" if it was opened by a release that stamps none.
func (l LaneID) Installation() Installation {
	if stamp, _, ok := strings.Cut(string(l), "-"); ok {
		return Installation(stamp)
	}
	return ""
}

package gang

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"strings"
)

// Installation identifies the agents that share a Consul prefix. It is the prefix of their lanes' IDs, so Nomad's
// jobs and the keepers carry it too.
type Installation string

// Installation derives the identity from the key, so a snapshot restores it.
func (k SealKey) Installation() Installation {
	sum := hmac.New(sha256.New, []byte(k))
	sum.Write([]byte("installation"))
	return Installation(encodeID(sum.Sum(nil))[:6])
}

// LaneID derives the ID of the lane that is opened for one member of one attempt. fence is the leader's term that
// placed the attempt. It keeps IDs unique after Consul has lost a lane's record, when the old job and keeper may
// still exist.
func (i Installation) LaneID(id ID, fence Fence, attempt, member int) LaneID {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s/%s/%d/%d", id, fence, attempt, member))
	return LaneID(string(i) + "-" + encodeID(sum[:8])[:12])
}

// Installation returns the prefix of the lane's ID, or "" if the release that opened the lane added none.
func (l LaneID) Installation() Installation {
	if stamp, _, ok := strings.Cut(string(l), "-"); ok {
		return Installation(stamp)
	}
	return ""
}

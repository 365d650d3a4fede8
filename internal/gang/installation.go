package gang

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"strings"
)

// Installation identifies the agents that share a Consul prefix. The IDs of their lanes start with it, so it also
// identifies their Nomad jobs and keepers.
type Installation string

// Installation derives the installation's identity from the key. Restoring a Consul snapshot therefore restores the
// identity too.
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

// Installation returns the prefix of the lane's ID. It returns "" for a lane of an earlier release, whose ID has no prefix.
func (l LaneID) Installation() Installation {
	if prefix, _, ok := strings.Cut(string(l), "-"); ok {
		return Installation(prefix)
	}
	return ""
}

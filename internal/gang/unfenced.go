package gang

import (
	"errors"
	"fmt"
)

// ErrSharedStorage is wrapped when a tenant without private_storage tries to force a release.
var ErrSharedStorage = errors.New("its unflushed writes could overwrite other tenants' files, so only an operator can force it")

// UnfencedLane is a lane that was given up while its node may still have had writes for a file server in its page cache.
type UnfencedLane struct {
	Lane     LaneID `json:"lane"`
	NodeName string `json:"node_name"`
	// UUIDs identify the host, whose node ID can change. There are up to two, in case one GPU is replaced.
	UUIDs []string `json:"uuids"`
	// GoneAt is when a spot machine will have been terminated, in Unix milliseconds, or 0.
	GoneAt int64 `json:"gone_at,omitempty"`
}

// Problem says why a gang waits for the lane. writer names the lane's gang or attempt.
func (u UnfencedLane) Problem(writer string) string {
	return fmt.Sprintf("held until node %s has flushed the writes of %s to shared storage, or has rebooted", u.NodeName, writer)
}

// Remedy says how to end the wait of gang id.
func (u UnfencedLane) Remedy(id ID) string {
	return fmt.Sprintf("reconnect the node to gangd and its file servers, reboot it, or have an operator run `gangd release -force %s` once it is powered off", id)
}

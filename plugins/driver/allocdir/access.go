// Package allocdir makes a lane's Nomad allocation directory private, and empties it when the lane ends.
package allocdir

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/plugins/driver/process"
)

// Dir is the path of an allocation directory. Restrict and Purge do nothing if the path is empty.
type Dir string

// Restrict limits access to the directory to its owner and to user, which may be nil.
//
// It changes only the top directory, because Nomad makes the others world-writable again when its client restarts.
// The user gets an ACL entry rather than ownership: as the owner, it could replace the task directory with a symbolic
// link. Without POSIX ACLs, the user's group gets access instead.
func (d Dir) Restrict(user *process.Credential) error {
	if d == "" {
		return nil
	}
	path := string(d)
	err := os.Chmod(path, 0o700) // also disables all ACL entries
	if err == nil && user != nil {
		err = unix.Setxattr(path, "system.posix_acl_access", readOnlyACL(user.UID), 0)
		if errors.Is(err, unix.ENOTSUP) {
			err = os.Chown(path, -1, user.GID)
			if err == nil {
				err = os.Chmod(path, 0o750)
			}
		}
	}
	if err != nil {
		return fmt.Errorf("make the allocation directory %s private: %w", path, err)
	}
	return nil
}

// readOnlyACL returns the ACL u::rwx,u:UID:r-x,g::---,m::r-x,o::---, encoded as in linux/posix_acl_xattr.h.
func readOnlyACL(uid int) []byte {
	const (
		version                             = 2
		owner, named, group, mask, everyone = 0x01, 0x02, 0x04, 0x10, 0x20
		noID                                = math.MaxUint32
	)
	acl := binary.LittleEndian.AppendUint32(nil, version)
	for _, e := range []struct {
		tag, permissions uint16
		id               uint32
	}{{owner, 7, noID}, {named, 5, uint32(uid)}, {group, 0, noID}, {mask, 5, noID}, {everyone, 0, noID}} {
		acl = binary.LittleEndian.AppendUint16(acl, e.tag)
		acl = binary.LittleEndian.AppendUint16(acl, e.permissions)
		acl = binary.LittleEndian.AppendUint32(acl, e.id)
	}
	return acl
}

package gang

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// gangd assigns tenants' user and group IDs from this range. It lies above the default ranges of SSSD and of
// subordinate IDs. It lies below 2^31, and below the range that systemd reserves just under 2^31.
const (
	FirstAssignedID = 2_100_000_000
	AssignedIDs     = 10_000_000
)

// All users and groups in a container, except the one that it runs as, map to a range of host IDs. SubordinateIDs is
// the size of such a range. The range that starts at FirstSubordinateID belongs to no tenant.
const (
	SubordinateIDs     = 65536
	FirstSubordinateID = 1 << 31
)

// IsAssignedID reports whether a user or group ID is in gangd's range.
func IsAssignedID(id int) bool { return id >= FirstAssignedID && id < FirstAssignedID+AssignedIDs }

// UnixUser is the user of a tenant's ranks: the name of an account on the nodes, or UID:GID.
type UnixUser string

var accountName = regexp.MustCompile(`^[A-Za-z_][\w.@-]{0,62}$`)

// IDs parses the form UID:GID.
func (u UnixUser) IDs() (uid, gid int, ok bool) {
	user, group, _ := strings.Cut(string(u), ":")
	userID, userErr := strconv.ParseUint(user, 10, 31)
	groupID, groupErr := strconv.ParseUint(group, 10, 31)
	return int(userID), int(groupID), userErr == nil && groupErr == nil
}

// Same reports whether two users have the same name or the same UID.
func (u UnixUser) Same(other UnixUser) bool {
	uid, _, numeric := u.IDs()
	otherUID, _, otherNumeric := other.IDs()
	return u == other || numeric && otherNumeric && uid == otherUID
}

// validInImage reports whether u has Docker's form USER[:GROUP], each a name or an ID.
func (u UnixUser) validInImage() bool {
	for _, part := range strings.SplitN(string(u), ":", 2) {
		if _, err := strconv.ParseUint(part, 10, 31); err != nil && !accountName.MatchString(part) {
			return false
		}
	}
	return true
}

// Validate checks a user that an operator has configured.
func (u UnixUser) Validate() error {
	uid, gid, numeric := u.IDs()
	switch {
	case !numeric && !accountName.MatchString(string(u)):
		return fmt.Errorf(`is %q, but must be an account name, or UID:GID such as "1500:1500"`, u)
	case u == "root" || numeric && (uid == 0 || gid == 0):
		return fmt.Errorf("must be unprivileged, but %q is root or in the root group", u)
	case numeric && (IsAssignedID(uid) || IsAssignedID(gid)):
		return fmt.Errorf("must be outside the range that gangd assigns, %d to %d", FirstAssignedID, FirstAssignedID+AssignedIDs-1)
	}
	return nil
}

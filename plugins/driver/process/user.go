package process

import (
	"fmt"
	"os"
	"os/user"
	"slices"
	"strconv"
)

// Lookup finds a user by name or number. It returns nil for this process's own
// user, and for "".
func Lookup(name string) (*Credential, error) {
	if name == "" {
		return nil, nil
	}
	u, err := user.Lookup(name)
	if _, notNumber := strconv.Atoi(name); err != nil && notNumber == nil {
		u, err = user.LookupId(name)
	}
	if err != nil {
		return nil, fmt.Errorf("user %q: %w", name, err)
	}
	c := &Credential{}
	c.UID, err = strconv.Atoi(u.Uid)
	if err != nil {
		return nil, fmt.Errorf("user %q has the ID %q: %w", name, u.Uid, err)
	}
	c.GID, err = strconv.Atoi(u.Gid)
	if err != nil {
		return nil, fmt.Errorf("user %q has the group %q: %w", name, u.Gid, err)
	}
	groups, err := u.GroupIds()
	if err != nil {
		return nil, fmt.Errorf("groups of user %q: %w", name, err)
	}
	for _, g := range groups {
		id, err := strconv.Atoi(g)
		if err != nil {
			return nil, fmt.Errorf("user %q is in the group %q: %w", name, g, err)
		}
		c.Groups = append(c.Groups, id)
	}
	if c.UID == os.Getuid() && c.GID == os.Getgid() {
		return nil, nil
	}
	return c, nil
}

// Privileged reports whether the user is root or in the root group. A nil Credential means this process's user.
func (c *Credential) Privileged() bool {
	if c == nil {
		c = &Credential{UID: os.Geteuid(), GID: os.Getegid()}
	}
	return c.UID == 0 || c.GID == 0 || slices.Contains(c.Groups, 0)
}

// Chown makes the user the owner of a file, without following a symbolic link. It does nothing if c is nil.
func (c *Credential) Chown(root *os.Root, name string) error {
	if c == nil {
		return nil
	}
	return root.Lchown(name, c.UID, c.GID)
}

package keeper

import (
	"errors"
	"fmt"
	"os"
	"os/user"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/plugins/driver/process"
)

// account is a tenant's Unix user on this node.
type account struct {
	credential *process.Credential
	name, home string
	// missingEntries are the lines that /etc/passwd and /etc/group lack, by file. Apptainer,
	// Open MPI and getpwuid fail without them.
	missingEntries map[string]string
}

// findAccount resolves a tenant's user. home is used unless the account has a home directory on this node.
func findAccount(u gang.UnixUser, tenant, home string) (account, error) {
	a := account{name: "gangd-" + strings.ReplaceAll(tenant, "/", "-"), home: home, missingEntries: make(map[string]string)}
	uid, gid, numeric := u.IDs()
	var err error
	if numeric {
		a.credential = &process.Credential{UID: uid, GID: gid}
	} else if a.credential, err = process.Lookup(string(u)); err != nil {
		return a, fmt.Errorf("%w; create the account on every node, or change the tenant's user in the agent configuration", err)
	}
	if privileged(a.credential) {
		return a, fmt.Errorf("user %s is root or in the root group; change the tenant's user in the agent configuration", u)
	}
	uid, gid = a.credential.UID, a.credential.GID
	known, err := user.LookupId(strconv.Itoa(uid))
	switch {
	case errors.As(err, new(user.UnknownUserIdError)):
		a.missingEntries["/etc/passwd"] = fmt.Sprintf("%s:x:%d:%d::%s:/bin/sh", a.name, uid, gid, a.home)
	case err != nil:
		return a, err
	case gang.IsAssignedID(uid):
		return a, fmt.Errorf("gangd assigned UID %d, which belongs to %s on this node; set the tenant's user in the agent configuration", uid, known.Username)
	default:
		a.name = known.Username
		if info, err := os.Stat(known.HomeDir); err == nil && info.IsDir() && known.HomeDir != "/" {
			a.home = known.HomeDir
		}
	}
	if _, err := user.LookupGroupId(strconv.Itoa(gid)); err != nil {
		a.missingEntries["/etc/group"] = fmt.Sprintf("%s:x:%d:", a.name, gid)
	}
	return a, nil
}

// privileged reports whether a user, by default this process's, is root or in the root group.
func privileged(c *process.Credential) bool {
	if c == nil {
		c = &process.Credential{UID: os.Geteuid(), GID: os.Getegid()}
	}
	return c.UID == 0 || c.GID == 0 || slices.Contains(c.Groups, 0)
}

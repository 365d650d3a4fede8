package container

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	securejoin "github.com/cyphar/filepath-securejoin"
	"github.com/moby/sys/user"
	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/plugins/driver/process"
)

const (
	// nobody is the ID that owns the files whose ID is beyond the subordinate range.
	nobody         = 65534
	maxPasswdBytes = 16 << 20
	// maxHostGroups keeps gid_map within one page. Groups beyond the limit are unmapped, but still grant access.
	maxHostGroups = 64
)

// identity is the user of a lane's containers.
type identity struct {
	host       process.Credential
	uids, gids idMap
	home       string
	// missingEntries holds the lines that the image's /etc/passwd and /etc/group lack, keyed by file.
	missingEntries map[string]string
}

// findUser resolves Config.User in an image's root directory.
func findUser(root string, c Config) (identity, error) {
	id := identity{host: *cmp.Or(c.Host, &process.Credential{}), missingEntries: make(map[string]string)}
	passwd := readInRoot(root, "/etc/passwd")
	group := readInRoot(root, "/etc/group")
	inside := &user.ExecUser{Uid: id.host.UID, Gid: id.host.GID, Home: c.Home}
	owner := &user.ExecUser{}
	if !c.HostUser {
		var err error
		// An image without these files still has a root.
		inside, err = user.GetExecUser(c.User, &user.ExecUser{Home: "/"}, strings.NewReader(passwd+"\nroot:x:0:0::/root:"), strings.NewReader(group+"\nroot:x:0:"))
		if err != nil {
			return id, &InputError{Message: fmt.Sprintf("user %.80q is not in the image: %.200v", c.User, err)}
		}
		owner = inside
	}
	id.uids = idMap{fileOwner: fileID(owner.Uid), containerID: inside.Uid, laneID: id.host.UID, firstSubordinate: c.SubordinateIDs}
	id.gids = idMap{fileOwner: fileID(owner.Gid), containerID: inside.Gid, laneID: id.host.GID, firstSubordinate: c.SubordinateIDs}
	for _, gid := range id.host.Groups { // otherwise chgrp, and chown in a team's setgid directory, would fail
		if gid != id.host.GID && gid < gang.FirstSubordinateID && len(id.gids.unchanged) < maxHostGroups {
			id.gids.unchanged = append(id.gids.unchanged, gid)
		}
	}
	id.home = inside.Home
	id.host.Groups = slices.Clone(id.host.Groups)
	for _, gid := range inside.Sgids {
		id.host.Groups = append(id.host.Groups, id.gids.onHost(gid))
	}
	if min(inside.Uid, inside.Gid) < 0 || max(inside.Uid, inside.Gid) >= gang.FirstSubordinateID {
		return id, &InputError{Message: fmt.Sprintf("user %.80q has an invalid ID in the image", c.User)}
	}
	name := cmp.Or(c.Name, "gangd")
	if inside.Uid == 0 {
		name = "root"
	}
	// PyTorch and Open MPI fail for a user without a name.
	if found, _ := user.ParsePasswdFilter(strings.NewReader(passwd), func(u user.User) bool { return u.Uid == inside.Uid }); len(found) == 0 {
		id.missingEntries["/etc/passwd"] = fmt.Sprintf("%s:x:%d:%d::%s:/bin/sh", name, inside.Uid, inside.Gid, inside.Home)
	}
	if found, _ := user.ParseGroupFilter(strings.NewReader(group), func(g user.Group) bool { return g.Gid == inside.Gid }); len(found) == 0 {
		id.missingEntries["/etc/group"] = fmt.Sprintf("%s:x:%d:", name, inside.Gid)
	}
	return id, nil
}

// readInRoot returns the content of a file below root, or "" unless the path leads to a regular file.
func readInRoot(root, path string) string {
	f, err := openInRoot(root, path, unix.O_RDONLY|unix.O_NONBLOCK)
	if err != nil {
		return ""
	}
	defer f.Close()
	var content bytes.Buffer
	if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
		_, _ = io.CopyN(&content, f, maxPasswdBytes)
	}
	return content.String()
}

// openInRoot opens a file below root, resolving symbolic links as the container would. No process may be running in
// the container.
func openInRoot(root, path string, flags int) (*os.File, error) {
	resolved, err := securejoin.SecureJoin(root, path)
	if err != nil {
		return nil, err
	}
	return os.OpenFile(resolved, flags|unix.O_NOFOLLOW, 0)
}

func fileID(id int) int {
	if id < 0 || id >= gang.SubordinateIDs {
		return nobody
	}
	return id
}

// idMap maps either the user IDs or the group IDs of a container to those of the host:
//
//   - laneID is the lane's ID on the host. It appears in the container as containerID, and it owns
//     the image's files that belong to fileOwner.
//   - The IDs in unchanged map to themselves.
//   - All other IDs map to subordinate IDs, starting at firstSubordinate.
type idMap struct {
	fileOwner, containerID, laneID, firstSubordinate int
	unchanged                                        []int
}

// onHost returns the host ID for the ID of a file in the image.
func (m idMap) onHost(id int) int {
	id = fileID(id)
	switch {
	case id == m.fileOwner:
		return m.laneID
	case slices.Contains(m.unchanged, id):
		return id
	}
	return m.firstSubordinate + id
}

// forFiles returns the ID map for the layers' mounts, in the format of user_namespaces(7).
func (m idMap) forFiles() string {
	m.containerID = m.fileOwner
	return m.forProcesses()
}

// forProcesses returns the ID map for the container's processes. It equals forFiles with fileOwner and containerID exchanged.
func (m idMap) forProcesses() string {
	var text strings.Builder
	next := 0
	for _, id := range slices.Compact(slices.Sorted(slices.Values(append([]int{m.fileOwner, m.containerID, gang.SubordinateIDs}, m.unchanged...)))) {
		if next < id && id <= gang.SubordinateIDs {
			fmt.Fprintln(&text, next, m.firstSubordinate+next, id-next)
		}
		next = id + 1
		switch {
		case id == m.containerID:
			fmt.Fprintln(&text, id, m.laneID, 1)
		case id == m.fileOwner && m.containerID < gang.SubordinateIDs:
			fmt.Fprintln(&text, id, m.onHost(m.containerID), 1)
		case id != m.fileOwner && slices.Contains(m.unchanged, id):
			fmt.Fprintln(&text, id, id, 1)
		}
	}
	return text.String()
}

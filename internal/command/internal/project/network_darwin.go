package project

import "golang.org/x/sys/unix"

// isOnNetwork reports whether path is on a network file system.
func isOnNetwork(path string) bool {
	var info unix.Statfs_t
	return unix.Statfs(path, &info) == nil && info.Flags&unix.MNT_LOCAL == 0
}

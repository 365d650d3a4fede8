package project

import (
	"slices"

	"golang.org/x/sys/unix"
)

// networkFileSystems holds the types that statfs(2) reports for shared storage.
var networkFileSystems = []uint32{
	unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC, unix.CEPH_SUPER_MAGIC, unix.AFS_FS_MAGIC,
	unix.FUSE_SUPER_MAGIC, // JuiceFS, GlusterFS and mounted buckets
	0x0bd00bd0,            // Lustre
	0x47504653,            // GPFS
	0x19830326,            // BeeGFS
	0x18031977,            // WekaFS
	0xaad7aaea,            // PanFS
}

// isOnNetwork reports whether path is on a network file system.
func isOnNetwork(path string) bool {
	var info unix.Statfs_t
	return unix.Statfs(path, &info) == nil && slices.Contains(networkFileSystems, uint32(info.Type))
}

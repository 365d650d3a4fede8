package process

import (
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
)

// networkFileSystems excludes unknown types, unlike mayBeRemote, because nothing suggests that a gang uses the mount.
var networkFileSystems = []string{"9p", "afs", "autofs", "beegfs", "ceph", "cifs", "gfs2", "gpfs", "lustre", "nfs", "nfs4", "ocfs2", "panfs", "smb3", "virtiofs", "wekafs"}

// NetworkMounts lists the mount points of writable network file systems, and reports whether an automounter can add more.
func NetworkMounts() (points []string, automount bool, err error) {
	mounts, err := mountinfo.GetMounts(nil)
	points, automount = networkMounts(mounts)
	return points, automount, err
}

func networkMounts(mounts []*mountinfo.Info) (points []string, automount bool) {
	for _, m := range mounts {
		sharedFUSE := strings.HasPrefix(m.FSType+".", "fuse.") && strings.Contains(m.VFSOptions, "allow_other")
		covers := func(other *mountinfo.Info) bool { return other != m && other.Mountpoint == m.Mountpoint }
		switch {
		case !mayBeRemote(m) || !sharedFUSE && !slices.Contains(networkFileSystems, m.FSType):
		case m.FSType != "autofs":
			points = append(points, m.Mountpoint)
		case !slices.ContainsFunc(mounts, covers):
			automount = true
		}
	}
	return points, automount
}

package process

import (
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
)

var networkFileSystems = []string{"9p", "afs", "beegfs", "ceph", "cifs", "gfs2", "gpfs", "lustre", "nfs", "nfs4", "ocfs2", "panfs", "smb3", "virtiofs", "wekafs"}

// NetworkMounts lists the mount points of network file systems, one for each file system. It contacts no file server.
func NetworkMounts() ([]string, error) {
	mounts, err := mountinfo.GetMounts(nil)
	return networkMounts(mounts), err
}

func networkMounts(mounts []*mountinfo.Info) []string {
	type device struct{ major, minor int }
	seen := make(map[device]bool)
	var points []string
	for _, m := range mounts {
		// The first mount is the host's own. Later ones bind it elsewhere, as for each task with a volume.
		if d := (device{m.Major, m.Minor}); isNetworkMount(m) && !seen[d] {
			seen[d] = true
			points = append(points, m.Mountpoint)
		}
	}
	return points
}

// isNetworkMount reports whether a mount is a network file system. FUSE file systems count only if all users can
// access them, which excludes the mounts of a desktop session or an image.
func isNetworkMount(m *mountinfo.Info) bool {
	if m.FSType == "fuse" || strings.HasPrefix(m.FSType, "fuse.") {
		return strings.Contains(m.VFSOptions, "allow_other") && !slices.Contains(pseudoFileSystems, m.FSType)
	}
	return slices.Contains(networkFileSystems, m.FSType)
}

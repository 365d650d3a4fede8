package process

import (
	"slices"
	"testing"

	"github.com/moby/sys/mountinfo"
)

func TestNetworkMounts(t *testing.T) {
	mounts := []*mountinfo.Info{
		{Mountpoint: "/", FSType: "ext4"}, {Mountpoint: "/efi", FSType: "autofs"},
		{Mountpoint: "/data", FSType: "autofs"}, {Mountpoint: "/data", FSType: "nfs4", Options: "ro"},
		{Mountpoint: "/scratch", FSType: "lustre"}, {Mountpoint: "/run/user/1000/doc", FSType: "fuse.portal"},
		{Mountpoint: "/team", FSType: "fuse.glusterfs", VFSOptions: "rw,allow_other"},
		{Mountpoint: "/home", FSType: "autofs"},
	}
	for n, want := range map[int]bool{len(mounts) - 1: false, len(mounts): true} {
		if points, automount := networkMounts(mounts[:n]); automount != want || !slices.Equal(points, []string{"/scratch", "/team"}) {
			t.Errorf("%d mounts: got %v, %t", n, points, automount)
		}
	}
}

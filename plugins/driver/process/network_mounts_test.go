package process

import (
	"slices"
	"testing"

	"github.com/moby/sys/mountinfo"
)

func TestNetworkMounts(t *testing.T) {
	mounts := []*mountinfo.Info{
		{Minor: 1, Mountpoint: "/", FSType: "ext4"},
		{Minor: 2, Mountpoint: "/data", FSType: "autofs"},
		{Minor: 3, Mountpoint: "/data", FSType: "nfs4", Options: "ro"},
		{Minor: 4, Mountpoint: "/scratch", FSType: "lustre"},
		{Minor: 5, Mountpoint: "/run/user/1000/doc", FSType: "fuse.portal"},
		{Minor: 6, Mountpoint: "/team", FSType: "fuse.glusterfs", VFSOptions: "rw,allow_other"},
		{Minor: 7, Mountpoint: "/var/lib/lxcfs", FSType: "fuse.lxcfs", VFSOptions: "rw,allow_other"},
		{Minor: 4, Mountpoint: "/var/lib/nomad/alloc/1/task/scratch", FSType: "lustre"},
	}
	want := []string{"/data", "/scratch", "/team"}
	if got := networkMounts(mounts); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

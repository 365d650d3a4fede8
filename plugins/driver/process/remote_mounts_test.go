package process

import (
	"errors"
	"os"
	"testing"

	"github.com/moby/sys/mountinfo"
)

func TestOnLocalDisks(t *testing.T) {
	dir := t.TempDir()
	if err := errors.Join(os.MkdirAll(dir+"/nfs/team", 0o755), os.Mkdir(dir+"/nfs2", 0o755), os.Symlink("nfs/team", dir+"/link")); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		path, kind, options string
		want                bool
	}{
		{dir + "/nfs/team", "nfs4", "rw", false},
		{dir + "/nfs/team", "autofs", "rw", false},
		{dir + "/nfs/team", "unknownfs", "rw", false},
		{dir + "/link", "nfs4", "rw", false},
		{dir + "/missing", "nfs4", "rw", false},
		{"/", "nfs4", "rw", false},
		{"/", "nfs4", "ro,noatime", true},
		{"/", "xfs", "rw", true},
		{dir + "/nfs2", "nfs4", "rw", true},
	} {
		mounts := []*mountinfo.Info{
			{Mountpoint: "/", FSType: "ext4"}, {Mountpoint: "/proc/sys/fs/binfmt_misc", FSType: "autofs"},
			{Mountpoint: dir + "/nfs", FSType: c.kind, Options: c.options},
		}
		if got := onLocalDisks(mounts, []string{c.path}); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

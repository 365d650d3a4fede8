//go:build full

package process

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// mountWithoutServer returns a FUSE mount whose requests never get a response. It is private to root, so the drivers
// of other tests do not mistake it for a network mount.
func mountWithoutServer(t *testing.T) string {
	point := t.TempDir()
	device, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(device) }) // fails the pending requests
	options := fmt.Sprintf("fd=%d,rootmode=40000,user_id=%d,group_id=%d", device, os.Getuid(), os.Getgid())
	if err := unix.Mount("none", point, "fuse", unix.MS_RDONLY, options); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(point, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	return point
}

func TestFailures_ProbePathsTimesOutOnAHungMount(t *testing.T) {
	patient := &Spawner{timeout: time.Minute}
	if err := patient.ProbePaths([]string{"/", "/no/such/path"}); err != nil {
		t.Errorf("ProbePaths on responsive paths: %v", err)
	}
	impatient := &Spawner{timeout: 20 * time.Millisecond}
	if err := impatient.ProbePaths([]string{mountWithoutServer(t)}); !errors.Is(err, ErrFileSystemHung) {
		t.Errorf("a hung mount: got %v, want ErrFileSystemHung", err)
	}
}

package process

import (
	"math"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// firstOtherFD is the first descriptor after the standard ones.
const firstOtherFD = 3

// hideDescriptors marks the descriptors that this process has inherited as close-on-exec, so that its children do not get them.
func hideDescriptors() {
	if unix.CloseRange(firstOtherFD, math.MaxUint32, unix.CLOSE_RANGE_CLOEXEC) == nil { // since Linux 5.11
		return
	}
	entries, _ := os.ReadDir("/proc/self/fd") // no lane runs without /proc
	for _, entry := range entries {
		if fd, _ := strconv.Atoi(entry.Name()); fd >= firstOtherFD {
			unix.CloseOnExec(fd)
		}
	}
}

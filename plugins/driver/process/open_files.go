package process

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// FileID identifies a file in every mount namespace.
type FileID struct{ Device, Inode uint64 }

// OpenForWriting returns the files that the processes have open for writing. It skips processes that have ended or
// cannot be inspected.
func OpenForWriting(pids []int) map[FileID]bool {
	files := make(map[FileID]bool)
	for _, pid := range pids {
		dir := fmt.Sprintf("/proc/%d/fd/", pid)
		descriptors, _ := os.ReadDir(dir)
		for _, fd := range descriptors {
			// The permissions of the link are the descriptor's access mode.
			if info, err := fd.Info(); err != nil || info.Mode()&0o200 == 0 {
				continue
			}
			var stat unix.Statx_t // without a request to a file server, which may hang
			if unix.Statx(unix.AT_FDCWD, dir+fd.Name(), unix.AT_STATX_DONT_SYNC, unix.STATX_INO, &stat) == nil {
				files[FileID{unix.Mkdev(stat.Dev_major, stat.Dev_minor), stat.Ino}] = true
			}
		}
	}
	return files
}

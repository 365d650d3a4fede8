package process

import (
	"fmt"
	"os"
)

// OpenForWriting returns the paths of the files that the processes have open for
// writing. Processes that have ended or cannot be inspected contribute none.
func OpenForWriting(pids []int) map[string]bool {
	paths := make(map[string]bool)
	for _, pid := range pids {
		dir := fmt.Sprintf("/proc/%d/fd/", pid)
		descriptors, _ := os.ReadDir(dir)
		for _, fd := range descriptors {
			// The permissions of the link are the descriptor's access mode.
			if info, err := fd.Info(); err != nil || info.Mode()&0o200 == 0 {
				continue
			}
			if path, err := os.Readlink(dir + fd.Name()); err == nil {
				paths[path] = true
			}
		}
	}
	return paths
}

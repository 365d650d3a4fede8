package process

import (
	"os"
	"path/filepath"
)

// SetName sets this process's name in ps, top and the journal, where a process that was started as /proc/self/exe is
// called "exe". Linux keeps 15 bytes of the name for each thread, and new threads inherit it.
func SetName(name string) {
	threads, _ := filepath.Glob("/proc/self/task/*/comm") // the pattern is valid
	for _, comm := range threads {
		_ = os.WriteFile(comm, []byte(name), 0) // nothing depends on the name
	}
}

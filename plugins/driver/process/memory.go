package process

import (
	"fmt"
	"os"
)

// AnonymousBytes returns a process's resident memory without mapped files and shared memory.
func AnonymousBytes(pid int) (uint64, error) {
	content, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if err != nil {
		return 0, err
	}
	var size, resident, shared uint64
	if _, err := fmt.Sscan(string(content), &size, &resident, &shared); err != nil {
		return 0, fmt.Errorf("parse /proc/%d/statm: %w", pid, err)
	}
	return (resident - min(shared, resident)) * uint64(os.Getpagesize()), nil
}

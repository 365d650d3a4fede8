package cgroup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// unreclaimableFields are the entries of memory.stat that the kernel cannot free without swap. Files in a tmpfs are
// on the anon lists. Cgroup v1 has only the first three, with a prefix for totals that include subgroups.
var unreclaimableFields = []string{"active_anon", "inactive_anon", "unevictable", "slab_unreclaimable", "kernel_stack", "pagetables", "sock"}

// UnreclaimableBytes returns the group's memory that the kernel cannot reclaim, and that causes an OOM kill at the
// limit. The group must have a memory limit.
func (g Group) UnreclaimableBytes() (int64, error) {
	content, err := os.ReadFile(filepath.Join(g.Memory, "memory.stat"))
	if err != nil {
		return 0, fmt.Errorf("read the cgroup's memory usage: %w", err)
	}
	prefix := "total_"
	if g.Memory == g.V2 {
		prefix = ""
	}
	var sum int64
	for line := range strings.Lines(string(content)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		if field, has := strings.CutPrefix(name, prefix); has && slices.Contains(unreclaimableFields, field) {
			bytes, err := strconv.ParseInt(value, 10, 64)
			if err != nil {
				return 0, fmt.Errorf("read the cgroup's memory usage: %s: %w", name, err)
			}
			sum += bytes
		}
	}
	return sum, nil
}

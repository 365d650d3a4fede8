// Package topology finds the CPUs, memory and RDMA adapters nearest to a GPU in sysfs.
// Whatever is missing or malformed counts as unknown, and leaves the choice to the kernel or NCCL.
package topology

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"k8s.io/utils/cpuset"
)

// Sysfs is the directory where sysfs is mounted.
type Sysfs string

const unknownNode = -1

var (
	pciAddress = regexp.MustCompile(`^[0-9a-f]{4,8}:[0-9a-f]{2}:[0-9a-f]{2}\.[0-7]$`)
	// hugeID matches an ID so large that cpuset.Parse would allocate without limit.
	hugeID = regexp.MustCompile(`\d{5}`)
)

// device is the position of a PCI device.
type device struct {
	// bridges are the addresses of the bridges above it, from the root port down.
	bridges []string
	node    int
}

func (s Sysfs) gpu(busID string) (device, bool) {
	if !pciAddress.MatchString(busID) {
		return device{}, false
	}
	return deviceAt(filepath.Join(string(s), "bus/pci/devices", busID))
}

// deviceAt follows a link to a PCI device.
func deviceAt(link string) (device, bool) {
	dir, err := filepath.EvalSymlinks(link)
	if err != nil || !pciAddress.MatchString(filepath.Base(dir)) {
		return device{}, false
	}
	d := device{node: unknownNode}
	if node, err := strconv.Atoi(readText(dir, "numa_node")); err == nil && node >= 0 {
		d.node = node
	}
	for name := range strings.SplitSeq(filepath.Dir(dir), "/") {
		if pciAddress.MatchString(name) {
			d.bridges = append(d.bridges, name)
		}
	}
	return d, true
}

// readText returns the content of a file, or "" on error.
func readText(path ...string) string {
	content, _ := os.ReadFile(filepath.Join(path...))
	return strings.TrimSpace(string(content))
}

// parseList parses the list format of cpuset(7), and returns the empty set on error.
func parseList(text string) cpuset.CPUSet {
	if hugeID.MatchString(text) {
		return cpuset.New()
	}
	set, _ := cpuset.Parse(text)
	return set
}

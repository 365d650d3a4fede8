package topology

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// maxNCCLPorts is the most entries that NCCL reads from NCCL_IB_HCA (MAX_IB_DEVS).
const maxNCCLPorts = 32

var adapterName = regexp.MustCompile(`^[\w.-]+$`)

// port is an active port of an RDMA adapter.
type port struct {
	device
	name string // such as "mlx5_0:1"
	// linkLayer is "InfiniBand", "Ethernet" for RoCE, or "Unknown" for EFA.
	linkLayer string
	gbps      float64
}

// Adapters holds the active RDMA ports of a node.
type Adapters struct {
	sysfs Sysfs
	ports []port
}

// Adapters reads the ports' current state. It does not use procfs's reader, which also queries
// dozens of firmware counters for each port.
func (s Sysfs) Adapters() Adapters {
	a := Adapters{sysfs: s}
	class := filepath.Join(string(s), "class/infiniband")
	entries, _ := os.ReadDir(class) // missing without RDMA
	for _, entry := range entries {
		dir := filepath.Join(class, entry.Name())
		d, isPCI := deviceAt(filepath.Join(dir, "device"))
		if !isPCI || !adapterName.MatchString(entry.Name()) {
			continue
		}
		ports, _ := os.ReadDir(filepath.Join(dir, "ports"))
		for _, p := range ports {
			number, err := strconv.ParseUint(p.Name(), 10, 16)
			portDir := filepath.Join(dir, "ports", p.Name())
			if err != nil || readText(portDir, "state") != "4: ACTIVE" {
				continue
			}
			rate, _, _ := strings.Cut(readText(portDir, "rate"), " ") // the file holds text such as "400 Gb/sec (4X NDR)"
			gbps, _ := strconv.ParseFloat(rate, 64)
			if !(gbps > 0) {
				gbps = 0
			}
			a.ports = append(a.ports, port{d, fmt.Sprintf("%s:%d", entry.Name(), number), readText(portDir, "link_layer"), gbps})
		}
	}
	return a
}

// Nearest returns the names of the ports nearest to each of the GPUs. It returns none unless every GPU has one.
func (a Adapters) Nearest(busIDs []string) []string {
	return portNames(a.nearestPorts(busIDs, math.MaxInt))
}

// ForNCCL returns the names of the ports to which NCCL can be restricted without losing one that it would prefer for
// these GPUs. It returns none if that is uncertain.
//
// NCCL ranks ports by bandwidth before distance, and uses all that are below a GPU's PCIe switch (ncclTopoGetLocal).
// It cannot mix link layers, and reaches EFA through a plugin that ignores NCCL_IB_HCA.
func (a Adapters) ForNCCL(busIDs []string) []string {
	near := a.nearestPorts(busIDs, 1)
	fastest := topRate(a.ports)
	for _, p := range near {
		knownLayer := p.linkLayer == "InfiniBand" || p.linkLayer == "Ethernet"
		slowOrUnknown := p.gbps < fastest || p.gbps == 0
		if !knownLayer || p.linkLayer != near[0].linkLayer || slowOrUnknown {
			return nil
		}
	}
	if len(near) > maxNCCLPorts {
		return nil
	}
	return portNames(near)
}

// nearestPorts returns the ports that are closest to each GPU, and among those the fastest. The result is in the
// order of the GPUs, without duplicates.
func (a Adapters) nearestPorts(busIDs []string, maxBridges int) (all []port) {
	for _, id := range busIDs {
		gpu, found := a.sysfs.gpu(id)
		best := 0
		var closest []port
		for _, p := range a.ports {
			switch c := closeness(gpu, p.device, maxBridges); {
			case c > best:
				best = c
				closest = []port{p}
			case c == best:
				closest = append(closest, p)
			}
		}
		if !found || best == 0 {
			return nil
		}
		fastest := topRate(closest)
		for _, p := range closest {
			if p.gbps == fastest && !slices.Contains(portNames(all), p.name) {
				all = append(all, p)
			}
		}
	}
	return all
}

// closeness rates how near two devices are. It is 0 for unrelated devices, and 1 within a NUMA node. It grows by 1
// for each bridge that they share, up to maxBridges. A shared root bus does not count, because a virtual machine may
// put every device there.
func closeness(a, b device, maxBridges int) int {
	shared := 0
	for shared < min(len(a.bridges), len(b.bridges), maxBridges) && a.bridges[shared] == b.bridges[shared] {
		shared++
	}
	if shared > 0 || a.node != unknownNode && a.node == b.node {
		return 1 + shared
	}
	return 0
}

func topRate(ports []port) (gbps float64) {
	for _, p := range ports {
		gbps = max(gbps, p.gbps)
	}
	return gbps
}

func portNames(ports []port) (all []string) {
	for _, p := range ports {
		all = append(all, p.name)
	}
	return all
}

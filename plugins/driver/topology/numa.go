package topology

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strings"

	"k8s.io/utils/cpuset"

	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

// Bindings returns the CPU and memory binding of each rank, given the PCI addresses of each rank's GPUs. usable is
// the set of CPUs that this process may run on.
//
// Nomad reserves cores without regard to GPUs, so binding could leave several ranks with one core. A rank is
// therefore bound only if both of these hold:
//
//   - The lane has at least as many CPUs on the rank's NUMA nodes as the ranks there requested.
//   - The lane reserves cores, or it may use at least half of those nodes' CPUs.
func (s Sysfs) Bindings(ranks [][]string, cpu lane.CPU, usable cpuset.CPUSet) []process.Binding {
	bindings := make([]process.Binding, len(ranks))
	dir := filepath.Join(string(s), "devices/system/node")
	if parseList(readText(dir, "has_cpu")).Size() < 2 {
		return bindings
	}
	allowed, requested := nomadCPUs(cpu, usable)
	withMemory := parseList(readText(dir, "has_memory"))
	nodes := make([]cpuset.CPUSet, len(ranks))
	for i, gpus := range ranks {
		nodes[i] = s.nodesOf(gpus)
	}
	cpusNear := s.cpusNear()
	for i, rankNodes := range nodes {
		cpus := cpuset.New()
		sharing := 0
		complete := rankNodes.IsSubsetOf(withMemory)
		for _, node := range rankNodes.List() {
			nodeCPUs := cpusNear[node]
			local := nodeCPUs.Intersection(allowed)
			crowded := cpu.Cores == "" && 2*local.Size() < nodeCPUs.Intersection(usable).Size()
			cpus = cpus.Union(local)
			complete = complete && !local.IsEmpty() && !crowded
		}
		for _, other := range nodes {
			if other.Equals(rankNodes) {
				sharing++
			}
		}
		if complete && !cpus.IsEmpty() && cpus.Size() >= requested*sharing/len(ranks) {
			bindings[i] = process.Binding{CPUs: cpus, Nodes: rankNodes}
		}
	}
	return bindings
}

// cpusNear returns the CPUs of each NUMA node. The CPUs of a socket's nodes without GPUs are distributed among its
// nodes with GPUs: a DGX A100 has GPUs on only every second node, and the other nodes would be idle.
func (s Sysfs) cpusNear() map[int]cpuset.CPUSet {
	system := filepath.Join(string(s), "devices/system")
	hasGPU := s.nodesWithGPUs()
	near := make(map[int]cpuset.CPUSet)
	gpuNodes := make(map[string][]int)
	otherNodes := make(map[string][]int)
	for _, node := range parseList(readText(system, "node/has_cpu")).List() {
		near[node] = parseList(readText(system, fmt.Sprint("node/node", node), "cpulist"))
		if near[node].IsEmpty() {
			continue
		}
		if socket := readText(system, fmt.Sprint("cpu/cpu", near[node].List()[0]), "topology/physical_package_id"); hasGPU[node] {
			gpuNodes[socket] = append(gpuNodes[socket], node)
		} else if socket != "" && socket != "-1" {
			otherNodes[socket] = append(otherNodes[socket], node)
		}
	}
	for socket, takers := range gpuNodes {
		for i, node := range otherNodes[socket] {
			taker := takers[i%len(takers)]
			near[taker] = near[taker].Union(near[node])
		}
	}
	return near
}

// nodesWithGPUs returns the NUMA nodes that have an NVIDIA display controller, regardless of which lane uses it.
func (s Sysfs) nodesWithGPUs() map[int]bool {
	nodes := make(map[int]bool)
	links, _ := filepath.Glob(filepath.Join(string(s), "bus/pci/devices/*"))
	for _, link := range links {
		if readText(link, "vendor") == "0x10de" && strings.HasPrefix(readText(link, "class"), "0x03") {
			if d, found := deviceAt(link); found {
				nodes[d.node] = true
			}
		}
	}
	return nodes
}

// nodesOf returns the NUMA nodes of GPUs, or none unless all are known.
func (s Sysfs) nodesOf(busIDs []string) cpuset.CPUSet {
	var nodes []int
	for _, id := range busIDs {
		d, found := s.gpu(id)
		if !found || d.node == unknownNode {
			return cpuset.New()
		}
		nodes = append(nodes, d.node)
	}
	return cpuset.New(nodes...)
}

// nomadCPUs returns the usable CPUs in the lane's cpuset, and how many the lane requested.
func nomadCPUs(cpu lane.CPU, usable cpuset.CPUSet) (allowed cpuset.CPUSet, requested int) {
	if reserved := parseList(cpu.Cores); !reserved.IsEmpty() {
		return reserved.Intersection(usable), reserved.Size()
	}
	allowed = usable
	if cpu.Cgroup != "" { // the file names for cgroup v2 and v1
		shared := parseList(cmp.Or(readText(cpu.Cgroup, "cpuset.cpus.effective"), readText(cpu.Cgroup, "cpuset.effective_cpus")))
		if !shared.IsEmpty() {
			allowed = shared.Intersection(usable)
		}
	}
	return allowed, int(cpu.Fraction * float64(usable.Size()))
}

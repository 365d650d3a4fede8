package topology

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/topology/topologytest"
)

const (
	nodeDir = "sys/devices/system/node/"
	ibDir   = "sys/class/infiniband/"
)

// newDGXTree returns the sysfs tree of a machine with two sockets and four PCIe switches. Each switch has two smaller
// switches, with a GPU and an InfiniBand adapter each. Each socket also has an Ethernet adapter for storage.
func newDGXTree(t *testing.T) (tree topologytest.Tree, gpus []string) {
	tree = topologytest.New(t, "0-15,32-47", "16-31,48-63")
	for i := range 8 {
		below := fmt.Sprintf("pci0000:%d0/0000:%[1]d0:01.0/0000:%[1]d1:00.0/0000:%[1]d2:0%d.0/0000:a%d:00.0", i/2, i%2, i)
		gpus = append(gpus, tree.PCI(fmt.Sprintf("%s/0000:b%d:00.0/0000:c%[2]d:00.0", below, i), i/4))
		tree.Adapter(fmt.Sprint("mlx5_", i), fmt.Sprintf("%s/0000:b%d:01.0/0000:d%[2]d:00.0", below, i), i/4, "InfiniBand", 400)
	}
	for i := range 2 {
		tree.Adapter(fmt.Sprint("mlx5_1", i), fmt.Sprintf("pci0000:e%d/0000:e%[1]d:01.0/0000:f%[1]d:00.0", i), i, "Ethernet", 200)
	}
	return tree, gpus
}

// newFlatVMTree returns the sysfs tree of a machine with all devices on one bus: a GPU and an adapter for each of the
// given NUMA nodes.
func newFlatVMTree(t *testing.T, linkLayer string, nodes ...int) (tree topologytest.Tree, gpus []string) {
	tree = topologytest.New(t, "0-31", "32-63")
	for i, node := range nodes {
		gpus = append(gpus, tree.PCI(fmt.Sprintf("pci0000:00/0000:00:1%d.0", i), node))
		tree.Adapter(fmt.Sprint("rdma", i), fmt.Sprintf("pci0000:00/0000:00:0%d.0", i), node, linkLayer, 100)
	}
	return tree, gpus
}

func sysfsOf(tree topologytest.Tree) Sysfs { return Sysfs(tree.Root + "/sys") }

func TestSysfs_Bindings(t *testing.T) {
	const first, second = "0-15,32-47@0", "16-31,48-63@1"
	for name, c := range map[string]struct {
		file, content string
		cpu           lane.CPU
		usable        string
		perNode       bool
		want          string // the bindings of GPUs 3 and 4
	}{
		"each rank":               {want: first + " " + second},
		"one rank with both GPUs": {perNode: true, want: "0-63@0-1"},
		"restricted Nomad client": {usable: "8-23", want: "8-15@0 16-23@1"},
		"reserved cores":          {cpu: lane.CPU{Cores: "14,15,16,17"}, want: "14-15@0 16-17@1"},
		"cores of one NUMA node":  {cpu: lane.CPU{Cores: "0,1"}, want: "0-1@0 @"},
		"too few local cores":     {cpu: lane.CPU{Cores: "13,14,15,16"}, want: "13-15@0 @"},
		"one rank, remote cores":  {cpu: lane.CPU{Cores: "0,1"}, perNode: true, want: "@"},
		"shared cpuset, v2":       {file: "cgroup/cpuset.cpus.effective", content: "4-59", want: "4-15,32-47@0 16-31,48-59@1"},
		"most of a node reserved": {file: "cgroup/cpuset.cpus.effective", content: "15-31,48-63", want: "@ " + second},
		"shared cpuset, v1":       {file: "cgroup/cpuset.effective_cpus", content: "4-59", want: "4-15,32-47@0 16-31,48-59@1"},
		"request above a share":   {file: nodeDir + "node1/cpulist", content: "16-23", cpu: lane.CPU{Fraction: 0.5}, want: first + " @"},
		"single NUMA node":        {file: nodeDir + "has_cpu", content: "0", want: "@ @"},
		"memoryless node":         {file: nodeDir + "has_memory", content: "0", want: first + " @"},
		"node without CPUs":       {file: nodeDir + "node1/cpulist", want: first + " @"},
		"malformed CPU list":      {file: nodeDir + "node1/cpulist", content: "16-20,x", want: first + " @"},
		"huge CPU list":           {file: nodeDir + "node1/cpulist", content: "0-99999999999", want: first + " @"},
		"unknown node":            {file: "sys/bus/pci/devices/0000:c4:00.0/numa_node", content: "-1", want: first + " @"},
		"one rank, unknown node":  {file: "sys/bus/pci/devices/0000:c4:00.0/numa_node", content: "-1", perNode: true, want: "@"},
		"malformed node":          {file: "sys/bus/pci/devices/0000:c4:00.0/numa_node", content: "\x00", want: first + " @"},
		"missing node":            {file: "sys/bus/pci/devices/0000:c4:00.0/numa_node", content: "7", want: first + " @"},
	} {
		tree, gpus := newDGXTree(t)
		c.cpu.Cgroup = tree.Root + "/cgroup"
		if c.file != "" {
			tree.Write(c.file, c.content)
		}
		ranks := [][]string{gpus[3:4], gpus[4:5]}
		usable := parseList("0-63")
		if c.perNode {
			ranks = [][]string{gpus[3:5]}
		}
		if c.usable != "" {
			usable = parseList(c.usable)
		}
		var got []string
		for _, b := range sysfsOf(tree).Bindings(ranks, c.cpu, usable) {
			got = append(got, b.CPUs.String()+"@"+b.Nodes.String())
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func checkAdapters(t *testing.T, tree topologytest.Tree, gpus []string, nearest, nccl string) {
	t.Helper()
	a := sysfsOf(tree).Adapters()
	if got := strings.Join(a.Nearest(gpus), " "); got != nearest {
		t.Errorf("nearest: got %q, want %q", got, nearest)
	}
	if got := strings.Join(a.ForNCCL(gpus), " "); got != nccl {
		t.Errorf("for NCCL: got %q, want %q", got, nccl)
	}
}

func TestAdapters_DGX(t *testing.T) {
	const pair, others = "mlx5_2:1 mlx5_3:1", "mlx5_0:1 mlx5_1:1"
	for name, c := range map[string]struct {
		files         map[string]string
		nearest, nccl string // the ports of GPU 3
	}{
		"healthy":                {nil, "mlx5_3:1", pair},
		"port down":              {map[string]string{"mlx5_3/ports/1/state": "1: DOWN"}, "mlx5_2:1", "mlx5_2:1"},
		"switch without ports":   {map[string]string{"mlx5_3/ports/1/state": "2: INIT", "mlx5_2/ports/1/state": ""}, others, others},
		"distant port is faster": {map[string]string{"mlx5_11/ports/1/rate": "800 Gb/sec"}, "mlx5_3:1", ""},
		"mixed link layers":      {map[string]string{"mlx5_2/ports/1/link_layer": "Ethernet"}, "mlx5_3:1", ""},
		"malformed rate":         {map[string]string{"mlx5_3/ports/1/rate": "NaN"}, "mlx5_3:1", "mlx5_2:1"},
		"malformed port":         {map[string]string{"mlx5_3/ports/x/state": "4: ACTIVE"}, "mlx5_3:1", pair},
		"software adapter":       {map[string]string{"rxe0/ports/1/state": "4: ACTIVE"}, "mlx5_3:1", pair},
		"second port": {map[string]string{
			"mlx5_3/ports/2/state": "4: ACTIVE", "mlx5_3/ports/2/rate": "400 Gb/sec", "mlx5_3/ports/2/link_layer": "InfiniBand",
		}, "mlx5_3:1 mlx5_3:2", pair + " mlx5_3:2"},
	} {
		t.Run(name, func(t *testing.T) {
			tree, gpus := newDGXTree(t)
			for file, content := range c.files {
				tree.Write(ibDir+file, content)
			}
			checkAdapters(t, tree, gpus[3:4], c.nearest, c.nccl)
		})
	}
}

func TestAdapters_WholeNodeOmitsStorage(t *testing.T) {
	tree, gpus := newDGXTree(t)
	const all = "mlx5_0:1 mlx5_1:1 mlx5_2:1 mlx5_3:1 mlx5_4:1 mlx5_5:1 mlx5_6:1 mlx5_7:1"
	checkAdapters(t, tree, gpus, all, all)
}

func TestAdapters_UnknownGPU(t *testing.T) {
	tree, gpus := newDGXTree(t)
	for _, id := range []string{"", "0000:99:00.0", "../devices/" + gpus[1]} {
		checkAdapters(t, tree, []string{gpus[0], id}, "", "")
	}
}

func TestAdapters_FlatVM(t *testing.T) {
	tree, gpus := newFlatVMTree(t, "Ethernet", 0, 0, 1, 1)
	checkAdapters(t, tree, gpus[2:3], "rdma2:1 rdma3:1", "rdma2:1 rdma3:1")
	tree, gpus = newFlatVMTree(t, "InfiniBand", -1, -1)
	checkAdapters(t, tree, gpus[:1], "", "")
}

func TestAdapters_EFAIsNotPassedToNCCL(t *testing.T) {
	tree, gpus := newFlatVMTree(t, "Unknown", 0, 1)
	checkAdapters(t, tree, gpus[1:], "rdma1:1", "")
}

func TestAdapters_MorePortsThanNCCLReads(t *testing.T) {
	tree, gpus := newFlatVMTree(t, "Ethernet", 0)
	for i := range maxNCCLPorts {
		tree.Adapter(fmt.Sprint("vf", i), fmt.Sprintf("pci0000:00/0000:01:%02x.0", i), 0, "Ethernet", 100)
	}
	if got := sysfsOf(tree).Adapters().ForNCCL(gpus); got != nil {
		t.Errorf("ForNCCL = %v, want nil", got)
	}
}

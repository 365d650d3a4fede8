package topology

import (
	"fmt"
	"testing"

	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/topology/topologytest"
)

// The layout is that of `nvidia-smi topo -m` on a DGX A100: two sockets of four NUMA nodes, and a
// pair of GPUs on each of the nodes 3, 1, 7 and 5.
func TestSysfs_Bindings_NodesWithoutGPUs(t *testing.T) {
	var lists []string
	for node := range 8 {
		lists = append(lists, fmt.Sprintf("%d-%d,%d-%d", 16*node, 16*node+15, 128+16*node, 128+16*node+15))
	}
	tree := topologytest.New(t, lists...)
	for node := range 8 {
		tree.Write(fmt.Sprintf("sys/devices/system/cpu/cpu%d/topology/physical_package_id", 16*node), fmt.Sprint(node/4))
	}
	add := func(bus, node int, class string) string {
		id := tree.PCI(fmt.Sprintf("pci0000:%02x/0000:%02[1]x:00.0", bus), node)
		tree.Write("sys/bus/pci/devices/"+id+"/vendor", "0x10de")
		tree.Write("sys/bus/pci/devices/"+id+"/class", class)
		return id
	}
	add(0xc4, 4, "0x068000") // an NVSwitch
	var ranks [][]string
	for i, node := range []int{3, 3, 1, 1, 7, 7, 5, 5} {
		ranks = append(ranks, []string{add(i, node, "0x030200")})
	}
	want := []string{"32-63,160-191@3", "0-31,128-159@1", "96-127,224-255@7", "64-95,192-223@5"}
	for name, c := range map[string]struct {
		ranks [][]string
		cpu   lane.CPU
	}{
		"whole server":               {ranks: ranks},
		"lane requests all CPU":      {ranks: ranks, cpu: lane.CPU{Fraction: 1}},
		"other lanes hold most GPUs": {ranks: ranks[:1]},
	} {
		for i, b := range sysfsOf(tree).Bindings(c.ranks, c.cpu, parseList("0-255")) {
			if got := b.CPUs.String() + "@" + b.Nodes.String(); got != want[i/2] {
				t.Errorf("%s: GPU %d is bound to %s, want %s", name, i, got, want[i/2])
			}
		}
	}
}

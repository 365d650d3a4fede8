package keeper

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/keeper/hooks"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
	"github.com/gangd/gangd/plugins/driver/topology/topologytest"
)

// reportLocality prints a process's CPUs, memory policy and adapters.
const reportLocality = `echo $(grep Cpus_allowed_list /proc/self/status | cut -f2) $(head -1 /proc/self/numa_maps | cut -d' ' -f2) $GANGD_RDMA_PORTS $NCCL_IB_HCA >report-$LOCAL_RANK`

// TestRanks_Locality starts real processes. The machine needs only NUMA node 0: the fake sysfs tree gives that node
// one CPU and the first GPU, and puts the second GPU on a node without usable CPUs.
func TestRanks_Locality(t *testing.T) {
	usable := process.UsableCPUs()
	cpu := fmt.Sprint(usable.List()[usable.Size()-1])
	bound := cpu + " prefer:0"
	unbound := usable.String() + " default"
	const both = " =mlx5_0:1,mlx5_1:1"
	withoutNCCL := []string{bound + " mlx5_0:1", unbound + " mlx5_1:1"}
	for name, c := range map[string]struct {
		change func(*keeper, topologytest.Tree)
		want   []string
	}{
		"default":             {func(*keeper, topologytest.Tree) {}, []string{withoutNCCL[0] + both, withoutNCCL[1] + both}},
		"off":                 {func(k *keeper, _ topologytest.Tree) { k.cfg.NoNUMA = true }, []string{unbound, unbound}},
		"rails":               {func(k *keeper, _ topologytest.Tree) { k.cfg.Node.Rails = []string{"a", "b"} }, []string{bound, unbound}},
		"older plugin":        {func(k *keeper, _ topologytest.Tree) { k.cfg.GPUs[1].PCIBusID = "" }, []string{unbound, unbound}},
		"template's adapters": {func(k *keeper, _ topologytest.Tree) { k.cfg.Env["NCCL_IB_HCA"] = "" }, withoutNCCL},
		"topology file":       {func(k *keeper, _ topologytest.Tree) { k.cfg.Env["NCCL_TOPO_FILE"] = "/t.xml" }, withoutNCCL},
		"nccl.conf":           {func(_ *keeper, tree topologytest.Tree) { tree.Write("etc/nccl.conf", "A=1\nNCCL_IB_HCA=mlx5") }, withoutNCCL},
		"one rank for the node": {func(k *keeper, tree topologytest.Tree) {
			k.cfg.Processes = taskconfig.PerNode
			tree.Write("sys/bus/pci/devices/0000:00:11.0/numa_node", "0")
		}, []string{bound + " mlx5_0:1 =mlx5_0:1"}},
	} {
		t.Run(name, func(t *testing.T) {
			k := newTestKeeper(t, lane.Config{Command: "/bin/sh", Args: []string{"-c", reportLocality}})
			tree := topologytest.New(t, cpu, "8191")
			k.cfg.GPUs = nil
			for i := range 2 {
				k.cfg.GPUs = append(k.cfg.GPUs, lane.GPU{Index: i, PCIBusID: tree.PCI(fmt.Sprintf("pci0000:00/0000:00:1%d.0", i), i)})
				tree.Adapter(fmt.Sprint("mlx5_", i), fmt.Sprintf("pci0000:00/0000:00:0%d.0", i), i, "InfiniBand", 400)
			}
			c.change(k, tree)
			config := prepareWith(t, k, nil, hooks.NUMA{Root: tree.Root})
			for local, want := range c.want {
				child, err := k.ranks.start(config, local, runner.Attempt{}, nil)
				if err != nil {
					t.Fatal(err)
				}
				<-child.Done()
				got, err := os.ReadFile(filepath.Join(k.cfg.TaskDir, fmt.Sprint("report-", local)))
				if strings.TrimSpace(string(got)) != want {
					t.Errorf("rank %d: got %q, %v; want %q", local, got, err, want)
				}
			}
		})
	}
}

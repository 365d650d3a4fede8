package hooks

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/gangd/gangd/plugins/driver/container"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/process"
	"github.com/gangd/gangd/plugins/driver/topology"
)

const (
	envNCCLAdapters = "NCCL_IB_HCA"
	envRDMAPorts    = "GANGD_RDMA_PORTS"
	ncclUserFile    = ".nccl.conf" // in HOME
)

var (
	// ncclSettings are the variables with which an operator controls NCCL's choice of adapters.
	ncclSettings    = []string{envNCCLAdapters, "NCCL_TOPO_FILE", "NCCL_GRAPH_FILE", "NCCL_CONF_FILE"}
	ncclSettingLine = regexp.MustCompile(`(?m)^\s*(` + strings.Join(ncclSettings, "|") + `)=`)
)

// NUMA binds each rank to the CPUs, memory and RDMA adapters near its GPUs. It reads the topology
// whenever ranks are about to start, because ports fail and Nomad's cpuset changes during a lane's life.
type NUMA struct {
	Root string // the root of the node's file system
}

func (h NUMA) PrepareLane(_ context.Context, _ machine.Prepare, d *launch.LaneDraft) error {
	if d.Lane.Resident() {
		h.locate(d)
	}
	return nil
}

func (h NUMA) PrepareRun(_ context.Context, d *launch.RunDraft) error {
	if !d.Lane.Resident() {
		h.locate(&d.LaneDraft)
	}
	return nil
}

func (h NUMA) locate(d *launch.LaneDraft) {
	var busIDs []string
	for _, g := range d.Lane.GPUs {
		busIDs = append(busIDs, g.PCIBusID)
	}
	if d.Lane.NoNUMA || slices.Contains(busIDs, "") {
		return
	}
	sysfs := topology.Sysfs(filepath.Join(h.Root, "sys"))
	byRank := slices.Collect(slices.Chunk(busIDs, d.Lane.GPUsPerRank()))
	var adapters topology.Adapters
	if len(d.Lane.Node.Rails) == 0 {
		adapters = sysfs.Adapters()
	}
	// NCCL routes through the adapters of a rank's neighbors, so every rank gets all of the lane's adapters.
	forNCCL := adapters.ForNCCL(busIDs)
	if len(forNCCL) > 0 && h.ncclIsConfigured(d) {
		forNCCL = nil
	}
	d.Localities = make(map[int]launch.Locality)
	for local, binding := range sysfs.Bindings(byRank, d.Lane.CPU, process.UsableCPUs()) {
		env := make(map[string]string)
		if nearest := adapters.Nearest(byRank[local]); len(nearest) > 0 {
			env[envRDMAPorts] = strings.Join(nearest, ",")
		}
		if len(forNCCL) > 0 {
			env[envNCCLAdapters] = "=" + strings.Join(forNCCL, ",")
		}
		d.Log.Info("located rank", "rank", local, "numa_nodes", binding.Nodes.String(), "cpus", binding.CPUs.String(), "rdma_ports", env[envRDMAPorts])
		d.Localities[local] = launch.Locality{Binding: binding, Env: env}
	}
}

// ncclIsConfigured reports whether NCCL has settings that a derived NCCL_IB_HCA would override or
// contradict. Variables take precedence over its files, and a topology file corrects a VM's sysfs.
func (h NUMA) ncclIsConfigured(d *launch.LaneDraft) bool {
	// Containers get both files too.
	conf, _ := os.ReadFile(filepath.Join(h.Root, container.NCCLConfigFile))
	if ncclSettingLine.Match(conf) || h.exists(container.NCCLTopologyFile) {
		return true
	}
	if d.Image != nil {
		return containerConfiguresNCCL(d)
	}
	for _, name := range ncclSettings {
		if _, set := d.Program.LookupEnv(name); set {
			return true
		}
	}
	// The keeper must not open a user's file as root, so it only checks that the file exists.
	return h.exists(filepath.Join(d.Program.Env["HOME"], ncclUserFile)) || h.exists(filepath.Join(d.IsolationEnv["HOME"], ncclUserFile))
}

func (h NUMA) exists(path string) bool {
	_, err := os.Lstat(filepath.Join(h.Root, path))
	return err == nil
}

// containerConfiguresNCCL reports whether the container's own variables or files configure NCCL. Nomad's environment
// and the host's home directories are not visible in it.
func containerConfiguresNCCL(d *launch.LaneDraft) bool {
	env := d.ConfiguredContainerEnv()
	for _, name := range ncclSettings {
		if _, set := env[name]; set {
			return true
		}
	}
	for _, file := range []string{container.NCCLConfigFile, filepath.Join(env["HOME"], ncclUserFile)} {
		if d.MountsAt(file) || ncclSettingLine.MatchString(d.Image.ReadFile(file)) {
			return true
		}
	}
	return false
}

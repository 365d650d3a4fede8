package task

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/plugin/schema"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/cgroup"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

// gpuPrefix is the prefix of the variables in which the device plugin names a lane's GPUs: GANGD_GPU_<UUID, with _
// for -> = "<index>:<uuid>".
const gpuPrefix = "GANGD_GPU_"

// laneVariables are the environment variables in which Nomad passes the meta key gangd_lane.
var laneVariables = []string{"NOMAD_META_gangd_lane", "NOMAD_META_GANGD_LANE"}

// taskSchema is the schema of a task's config block.
var taskSchema = func() *schema.Spec {
	fields := schema.Fields{"handle": handleSchema(), taskconfig.AwaitUploads: schema.Attr(taskconfig.AwaitUploads, "bool", false)}
	for _, a := range taskconfig.Attributes {
		fields[a.Name] = attributeSchema(a)
	}
	return schema.Object(fields)
}()

// attributeSchema returns the schema of one attribute. No attribute is required, because a handle needs none of them.
// taskconfig.Config.Settings validates the attributes of a lane.
func attributeSchema(a taskconfig.Attribute) *schema.Spec {
	switch a.Kind {
	case taskconfig.KindList:
		return schema.Attr(a.Name, "list(string)", false)
	case taskconfig.KindVariables:
		return schema.BlockAttrs(a.Name, schema.String, false)
	}
	spec := schema.Attr(a.Name, schema.String, false)
	if a.Default == "" {
		return spec
	}
	return schema.Default(spec, schema.Literal(strconv.Quote(a.Default)))
}

// cpuShares follows Nomad's exec driver: one share for each MHz, scaled down on a node that has
// more MHz than the kernel has shares.
func cpuShares(r plugin.LinuxResources) int64 {
	if r.CPUFraction > 0 {
		return min(r.CPUShares, int64(math.Ceil(min(r.CPUFraction, 1)*cgroup.MaxCPUShares)))
	}
	return r.CPUShares
}

// laneConfig builds a keeper's configuration from the task that Nomad passed to the driver. Its error names every
// invalid field.
func laneConfig(task plugin.TaskConfig, node lane.Node) (lane.Config, error) {
	block, err := decodeLaneConfig(task)
	if err != nil {
		return lane.Config{}, fmt.Errorf("config: %w", err)
	}
	linux := task.Resources.Linux
	c := lane.Config{
		TaskID: task.ID, TaskName: task.Name, AllocID: task.AllocID, JobID: task.JobID, Namespace: task.Namespace, NodeID: task.NodeID,
		TaskDir: task.TaskDir(), User: task.User,
		AllocDir: allocdir.Dir(task.AllocDir), RunAsTenant: block.RunAs == taskconfig.RunAsTenant,
		Processes: block.Processes, Protocol: block.Protocol, VisibleDevices: block.VisibleDevices,
		MemoryBytes: memoryLimit(task.Resources), OOMScoreAdj: linux.OOMScoreAdj,
		NoNUMA:     block.NUMA == taskconfig.NUMAOff,
		CPU:        lane.CPU{Cores: linux.CPUSet, Cgroup: linux.CPUSetCgroup, Fraction: linux.CPUFraction, Shares: cpuShares(linux)},
		StdoutPath: task.StdoutPath, StderrPath: task.StderrPath, Node: node,
	}
	c.RunAsService = block.RunAs == taskconfig.RunAsService && os.Geteuid() == 0
	c.Env = make(map[string]string)
	maps.Copy(c.Env, task.Env)
	if c.RunAsTenant || c.RunAsService {
		dropAgentEnv(c.Env)
	} else {
		setUserEnv(c.Env, task.User, c.TaskDir)
	}
	settings, invalid := block.Settings()
	if c.RunAsTenant || settings.Overrides != nil {
		dropAgentSecrets(c.Env)
	}
	maps.Copy(c.Env, task.DeviceEnv)
	maps.Copy(c.Env, block.Env)
	var errs []error
	check := func(field string, err error) {
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", field, err))
		}
	}
	c.Lane, err = laneID(task.Env)
	check("meta.gangd_lane", err)
	c.GPUs, err = gpusOf(task.DeviceEnv, task.Env)
	check("device", err)
	if _, isSet := c.Env[ncclAdapters]; !isSet {
		if adapters := adaptersOf(c.GPUs, node.Rails); adapters != "" {
			c.Env[ncclAdapters] = adapters
		}
	}
	if block.Command != "" {
		check(setProgram(&c, block))
	}
	for _, f := range invalid {
		check("config."+f.Attribute, errors.New(f.Problem))
	}
	c.KillGrace = settings.KillGrace
	c.Checkpoint = settings.Checkpoint
	c.Overrides = settings.Overrides
	c.StopTimeout = settings.StopTimeout
	c.LoadTogether = settings.LoadTogether
	c.PrivateNetwork = settings.PrivateNetwork
	if c.PrivateNetwork {
		c.Node.AdvertiseAddress = "127.0.0.1" // for MASTER_ADDR, peers and host files
		check("config.private_network", process.CheckPrivateNetwork())
	}
	// If the template sets no ready_timeout, it is left to gangd to end a gang that loads for too long.
	c.ReadyTimeout = cmp.Or(settings.ReadyTimeout, taskconfig.MaxReadyTimeout)
	_, err = process.Lookup(task.User)
	check("user", err)
	if task.NetworkNamespace != "" {
		check("network.mode", errors.New(`the gang driver runs tasks in the host's network: remove the block, or set mode = "host"`))
	}
	return c, errors.Join(errs...)
}

// memoryLimit returns the task's memory limit in bytes, or 0 for no limit.
func memoryLimit(r plugin.Resources) int64 {
	if r.MemoryMaxMiB == plugin.MemoryNoLimit {
		return 0
	}
	return max(r.MemoryMiB, r.MemoryMaxMiB) << 20
}

func laneID(env map[string]string) (string, error) {
	for _, name := range laneVariables {
		if id := env[name]; id != "" {
			return id, nil
		}
	}
	return "", errors.New(`is not set: only gangd can start tasks of this driver; submit a gang with this job as its template instead of dispatching it, or set template and gpus in config`)
}

// gpusOf reads a lane's GPUs, and sorts them into rank order, which is the order of their indexes on the node.
func gpusOf(envs ...map[string]string) ([]lane.GPU, error) {
	byUUID := make(map[string]lane.GPU)
	for _, env := range envs {
		for _, name := range slices.Sorted(maps.Keys(env)) { // sorted, so that the same error is always reported first
			value := env[name]
			if !strings.HasPrefix(name, gpuPrefix) {
				continue
			}
			text, uuid, ok := strings.Cut(value, ":")
			index, err := strconv.Atoi(text)
			if !ok || err != nil || index < 0 || uuid == "" || strings.ReplaceAll(uuid, "-", "_") != strings.TrimPrefix(name, gpuPrefix) {
				return nil, fmt.Errorf("the variable %s = %q is not in index:uuid format: check that gangd-device and gangd-driver have the same version", name, value)
			}
			byUUID[uuid] = lane.GPU{Index: index, UUID: uuid, PCIBusID: cmp.Or(env[taskconfig.PCIVariable(uuid)], byUUID[uuid].PCIBusID)}
		}
	}
	if len(byUUID) == 0 {
		return nil, errors.New(`the task has no GPU of the plugin gangd-device: its resources need a device "gangd/gpu/UUID" for each, which gangd adds`)
	}
	gpus := slices.SortedFunc(maps.Values(byUUID), func(a, b lane.GPU) int { return cmp.Compare(a.Index, b.Index) })
	for i := range gpus[1:] {
		if gpus[i].Index == gpus[i+1].Index {
			return nil, fmt.Errorf("the GPUs %s and %s both have index %d", gpus[i].UUID, gpus[i+1].UUID, gpus[i].Index)
		}
	}
	return gpus, nil
}

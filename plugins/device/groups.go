package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/node/gpu"
	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

// groupOf returns the vendor, type and name of a GPU's device group.
func groupOf(g gpu.GPU, grouping string) (vendor, kind, name string) {
	if grouping != groupingGPU {
		return "nvidia", "gpu", g.Model
	}
	return "gangd", "gpu", g.UUID
}

// deviceGroups converts the inventory to Nomad's device groups, in the order of the GPUs.
func deviceGroups(inventory gpu.Inventory, grouping string) []plugin.DeviceGroup {
	result := []plugin.DeviceGroup{}
	for _, s := range inventory.GPUs {
		vendor, kind, name := groupOf(s.GPU, grouping)
		i := slices.IndexFunc(result, func(g plugin.DeviceGroup) bool { return g.Vendor == vendor && g.Name == name })
		if i < 0 {
			i = len(result)
			result = append(result, plugin.DeviceGroup{
				Vendor: vendor, Type: kind, Name: name,
				Attributes: attributes(s.GPU, inventory.DriverVersion, grouping),
			})
		}
		if grouping == groupingShared {
			addGPUAttributes(result[i].Attributes, s.GPU)
		}
		result[i].Devices = append(result[i].Devices, plugin.Device{
			ID: s.GPU.UUID, Healthy: s.Healthy, HealthDescription: s.Reason, PCIBusID: s.GPU.PCIBusID,
		})
	}
	return result
}

// addGPUAttributes adds a GPU's topology to the attributes of a shared group, because Nomad has no attributes for
// individual devices. A new leader reads the topology from there.
func addGPUAttributes(group map[string]plugin.Attribute, g gpu.GPU) {
	group[taskconfig.SharedAttribute] = plugin.BoolAttribute(true)
	gpuAttributes := attributes(g, "", groupingGPU)
	for _, name := range []string{"index", "nvlink_island", "numa_node"} {
		if value, known := gpuAttributes[name]; known {
			group[g.UUID+"."+name] = value
		}
	}
}

// attributes returns the attributes of a GPU's device group. They describe the model and, if the group has only this
// GPU, the GPU itself.
func attributes(g gpu.GPU, driverVersion, grouping string) map[string]plugin.Attribute {
	a := map[string]plugin.Attribute{
		"model":           plugin.StringAttribute(g.Model),
		"product":         plugin.StringAttribute(g.Name),
		"memory":          plugin.IntAttribute(int64(g.MemoryMiB), plugin.UnitMiB),
		"driver_version":  plugin.StringAttribute(driverVersion),
		"cuda_capability": plugin.StringAttribute(g.CUDACapability),
	}
	if grouping != groupingGPU {
		return a
	}
	a["uuid"] = plugin.StringAttribute(g.UUID)
	a["index"] = plugin.IntAttribute(int64(g.Index), "")
	a["nvlink_island"] = plugin.IntAttribute(int64(g.Island), "")
	a["pci_bus_id"] = plugin.StringAttribute(g.PCIBusID)
	if g.NUMANode >= 0 {
		a["numa_node"] = plugin.IntAttribute(int64(g.NUMANode), "")
	}
	return a
}

// reserve checks that the GPUs are usable now, and returns the reservation that gives a task access to them. Each GPU
// has a separate environment variable, because Nomad merges the variables of several groups by name.
func reserve(v view, ids []string, grouping string) (plugin.Reservation, error) {
	r := plugin.Reservation{Env: map[string]string{}}
	var chosen []gpu.GPU
	for _, id := range ids {
		i := slices.IndexFunc(v.inventory.GPUs, func(s gpu.Status) bool { return s.GPU.UUID == id })
		if i < 0 {
			return plugin.Reservation{}, fmt.Errorf("reserving GPU %s: this node has no such GPU; it has %s", id, joinUUIDs(v.inventory))
		}
		s := v.inventory.GPUs[i]
		if !s.Healthy {
			return plugin.Reservation{}, fmt.Errorf("reserving GPU %s (index %d): unhealthy: %s", id, s.GPU.Index, s.Reason)
		}
		chosen = append(chosen, s.GPU)
		r.Env[reservationVariable(id)] = fmt.Sprintf("%d:%s", s.GPU.Index, id)
	}
	slices.SortFunc(chosen, func(a, b gpu.GPU) int { return a.Index - b.Index })
	if grouping != groupingGPU {
		uuids := make([]string, len(chosen))
		for i, g := range chosen {
			uuids[i] = g.UUID
		}
		r.Env["NVIDIA_VISIBLE_DEVICES"] = strings.Join(uuids, ",")
	}
	if v.library != nil && v.library.Real() {
		r.Devices = deviceNodes(chosen)
		for _, g := range chosen {
			r.Env[taskconfig.PCIVariable(g.UUID)] = g.PCIBusID
		}
	}
	return r, nil
}

// reservationVariable returns the name of the variable that is set in each task that has reserved the GPU.
func reservationVariable(uuid string) string {
	return "GANGD_GPU_" + strings.ReplaceAll(uuid, "-", "_")
}

// deviceNodes returns the device files through which CUDA accesses the GPUs.
func deviceNodes(gpus []gpu.GPU) []plugin.DeviceNode {
	paths := []string{"/dev/nvidiactl", "/dev/nvidia-uvm"}
	for _, g := range gpus {
		paths = append(paths, fmt.Sprintf("/dev/nvidia%d", g.Minor))
	}
	nodes := make([]plugin.DeviceNode, len(paths))
	for i, path := range paths {
		nodes[i] = plugin.DeviceNode{TaskPath: path, HostPath: path, Permissions: "rw"}
	}
	return nodes
}

func joinUUIDs(inventory gpu.Inventory) string {
	if len(inventory.GPUs) == 0 {
		return "none that NVML could read"
	}
	uuids := make([]string, len(inventory.GPUs))
	for i, s := range inventory.GPUs {
		uuids[i] = s.GPU.UUID
	}
	return strings.Join(uuids, ", ")
}

package plugin

import (
	"maps"
	"slices"
	"strconv"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/gangd/gangd/internal/nomad/plugin/proto/driverpb"
)

func taskFromWire(wire *driverpb.TaskConfig) TaskConfig {
	task := TaskConfig{
		ID: wire.GetId(), AllocID: wire.GetAllocId(), Name: wire.GetName(),
		JobID: wire.GetJobId(), Namespace: wire.GetNamespace(), NodeID: wire.GetNodeId(),
		Env: wire.GetEnv(), DeviceEnv: wire.GetDeviceEnv(), Resources: resourcesFromWire(wire.GetResources()),
		User: wire.GetUser(), AllocDir: wire.GetAllocDir(),
		StdoutPath: wire.GetStdoutPath(), StderrPath: wire.GetStderrPath(),
		NetworkNamespace: wire.GetNetworkIsolationSpec().GetPath(),
		DriverConfig:     wire.GetMsgpackDriverConfig(),
	}
	for _, mount := range wire.GetMounts() {
		task.Mounts = append(task.Mounts, TaskMount{
			TaskPath: mount.GetTaskPath(), HostPath: mount.GetHostPath(),
			ReadOnly: mount.GetReadonly(), Propagation: mount.GetPropagationMode(),
		})
	}
	return task
}

func resourcesFromWire(wire *driverpb.Resources) Resources {
	linux := wire.GetLinuxResources()
	return Resources{
		MemoryMiB:    wire.GetAllocatedResources().GetMemory().GetMemoryMb(),
		MemoryMaxMiB: wire.GetAllocatedResources().GetMemory().GetMemoryMaxMb(),
		Linux: LinuxResources{
			OOMScoreAdj: linux.GetOomScoreAdj(), CPUShares: linux.GetCpuShares(),
			CPUSet: linux.GetCpusetCpus(), CPUSetCgroup: linux.GetCpusetCgroup(), CPUFraction: linux.GetPercentTicks(),
		},
	}
}

func exitToWire(exit ExitResult) *driverpb.ExitResult {
	return &driverpb.ExitResult{ExitCode: int32(exit.Code), Signal: int32(exit.Signal), OomKilled: exit.OOMKilled}
}

// statusToWire sets both times and the result in every state, because Nomad's client rejects a missing time and
// crashes on a missing result.
func statusToWire(status TaskStatus) *driverpb.InspectTaskResponse {
	return &driverpb.InspectTaskResponse{
		Task: &driverpb.TaskStatus{
			Id: status.ID, Name: status.Name, State: driverpb.TaskState(status.State),
			StartedAt: timestamppb.New(status.StartedAt), CompletedAt: timestamppb.New(status.CompletedAt),
			Result: exitToWire(status.Exit),
		},
		Driver: &driverpb.TaskDriverStatus{Attributes: status.Attributes},
	}
}

func taskUsageToWire(id string, usage TaskUsage) *driverpb.TaskStatsResponse {
	processes := make(map[string]*driverpb.TaskResourceUsage, len(usage.Processes))
	for pid, process := range usage.Processes {
		processes[strconv.Itoa(pid)] = usageToWire(process)
	}
	return &driverpb.TaskStatsResponse{Stats: &driverpb.TaskStats{
		Id: id, Timestamp: timestamppb.New(usage.At),
		AggResourceUsage: usageToWire(usage.Total), ResourceUsageByPid: processes,
	}}
}

func usageToWire(usage Usage) *driverpb.TaskResourceUsage {
	cpu := &driverpb.CPUUsage{
		SystemMode:       usage.CPU[CPUSystemPercent],
		UserMode:         usage.CPU[CPUUserPercent],
		TotalTicks:       usage.CPU[CPUTicksMHz],
		ThrottledPeriods: uint64(usage.CPU[CPUThrottledPeriods]),
		ThrottledTime:    uint64(usage.CPU[CPUThrottledNanos]),
		Percent:          usage.CPU[CPUPercent],
	}
	for _, measure := range slices.Sorted(maps.Keys(usage.CPU)) {
		cpu.MeasuredFields = append(cpu.MeasuredFields, driverpb.CPUUsage_Fields(measure))
	}
	memory := &driverpb.MemoryUsage{
		Rss:            usage.Memory[MemoryRSS],
		Cache:          usage.Memory[MemoryCache],
		MaxUsage:       usage.Memory[MemoryMaxUsage],
		KernelUsage:    usage.Memory[MemoryKernel],
		KernelMaxUsage: usage.Memory[MemoryKernelMax],
		Usage:          usage.Memory[MemoryUsage],
		Swap:           usage.Memory[MemorySwap],
	}
	for _, measure := range slices.Sorted(maps.Keys(usage.Memory)) {
		memory.MeasuredFields = append(memory.MeasuredFields, driverpb.MemoryUsage_Fields(measure))
	}
	return &driverpb.TaskResourceUsage{Cpu: cpu, Memory: memory}
}

func fingerprintToWire(fingerprint Fingerprint) *driverpb.FingerprintResponse {
	return &driverpb.FingerprintResponse{
		Attributes:        attributesToWire(fingerprint.Attributes),
		Health:            driverpb.FingerprintResponse_HealthState(fingerprint.Health),
		HealthDescription: fingerprint.Description,
	}
}

func eventToWire(event TaskEvent) *driverpb.DriverTaskEvent {
	return &driverpb.DriverTaskEvent{
		TaskId: event.TaskID, AllocId: event.AllocID, TaskName: event.TaskName,
		Timestamp: timestamppb.New(event.At), Message: event.Message, Annotations: event.Annotations,
	}
}

package launch

import (
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/lane"
)

const (
	envCUDADevices   = "CUDA_VISIBLE_DEVICES"
	envCUDAOrder     = "CUDA_DEVICE_ORDER"
	envNVIDIADevices = "NVIDIA_VISIBLE_DEVICES"
)

// GPUView is the set of GPUs that a process can open. CUDA numbers those GPUs from 0.
type GPUView int

const (
	ViewUnknown GPUView = iota
	ViewLane
	ViewNode
)

var (
	// sandboxes are the launchers that run a command in the lane's cgroup, with the host's GPU device files.
	sandboxes = []string{"apptainer", "singularity", "bwrap"}
	// gpuOptions are substrings of the launcher options that replace or extend NVIDIA_VISIBLE_DEVICES.
	gpuOptions = []string{"--gpus", "--privileged", "nvidia.com/gpu", "/dev/nvidia", envNVIDIADevices + "="}
)

// rankView returns the GPUs that a rank's program can open, given the view of the lane's cgroup.
func rankView(c lane.Config, p Program, cgroupView GPUView) GPUView {
	argv := TemplateProgram(c).Argv
	launcher := argv[:c.LauncherLen]
	if len(launcher) == 0 && taskconfig.IsEngine(c.Command) {
		launcher = argv
	}
	switch {
	case len(launcher) == 0, slices.Contains(sandboxes, filepath.Base(c.Command)) && !slices.Contains(launcher, "--nvccli"):
		if slices.ContainsFunc(p.Argv, taskconfig.MentionsEngine) && c.VisibleDevices != taskconfig.DevicesIndex {
			return ViewUnknown // a shell or sudo may start a container outside the cgroup
		}
		return cgroupView
	case slices.ContainsFunc(launcher, taskconfig.IsEngine) && selectsLaneGPUs(launcher), c.VisibleDevices == taskconfig.DevicesIndex:
		return ViewLane
	}
	return ViewUnknown
}

// selectsLaneGPUs reports whether a container gets exactly the GPUs in NVIDIA_VISIBLE_DEVICES.
func selectsLaneGPUs(launcher []string) bool {
	line := strings.Join(launcher, " ")
	return strings.Contains(line, envNVIDIADevices) &&
		!slices.ContainsFunc(gpuOptions, func(option string) bool { return strings.Contains(line, option) })
}

// DeviceEnv returns the variables that make CUDA device i the lane's GPU i. Many libraries parse CUDA_VISIBLE_DEVICES
// as integers, but a wrong integer names another lane's GPU, so an unknown view gets UUIDs. A lane's GPUs are in
// NVML's order, which is the order of their PCI addresses.
func (d *LaneDraft) DeviceEnv() map[string]string {
	c := d.Lane
	view := rankView(d.Lane, d.Program, d.CgroupView)
	uuids := strings.Join(c.UUIDs(), ",")
	env := map[string]string{envCUDADevices: uuids, envNVIDIADevices: uuids}
	if view == ViewUnknown || c.VisibleDevices == taskconfig.DevicesUUID {
		return env
	}
	numbers := make([]string, len(c.GPUs))
	for i, g := range c.GPUs {
		numbers[i] = strconv.Itoa(i)
		if view == ViewNode {
			numbers[i] = strconv.Itoa(g.Index)
		}
	}
	env[envCUDADevices] = strings.Join(numbers, ",")
	env[envCUDAOrder] = "PCI_BUS_ID"
	return env
}

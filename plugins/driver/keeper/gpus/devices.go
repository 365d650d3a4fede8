package gpus

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/plugins/driver/cgroup"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// The NVIDIA driver's devices of a fixed number.
const (
	nvidiaMajor   = 195 // minor N is /dev/nvidiaN
	nvidiaModeset = 254
	nvidiactl     = 255
)

// usualDevices leads nowhere near a GPU. The numbers are those of Linux's
// devices.txt.
var usualDevices = []cgroup.Device{
	{Major: 1, Minor: 3},                            // null
	{Major: 1, Minor: 5},                            // zero
	{Major: 1, Minor: 7},                            // full
	{Major: 1, Minor: 8},                            // random
	{Major: 1, Minor: 9},                            // urandom
	{Major: 5, Minor: 0},                            // tty
	{Major: 5, Minor: 2},                            // ptmx
	{Major: 136, Minor: cgroup.AnyMinor},            // pts/*
	{Major: 10, Minor: 229},                         // fuse, by which launchers mount images,
	{Major: 10, Minor: 237},                         // loop-control,
	{Block: true, Major: 7, Minor: cgroup.AnyMinor}, // and loop*, by which root does
	{Major: nvidiaMajor, Minor: nvidiactl},          // of all GPUs, as those of nvidia-uvm
	{Major: nvidiaMajor, Minor: nvidiaModeset},      //
}

// sharedDevices are the files of devices that move data between GPUs, disks and
// other nodes. Their numbers differ from node to node.
var sharedDevices = []string{
	"/dev/infiniband/*", "/dev/gdrdrv", "/dev/nvidia-fs*", "/dev/nvidia-caps-imex-channels/*",
}

// confine lets the ranks open their own GPUs and no others, where the node lets
// it be done. It returns which GPUs they can open.
func (h Hook) confine(d *launch.LaneDraft) launch.GPUView {
	devices, err := h.devices(d.Lane)
	if err == nil {
		err = h.Group.AllowDevices(devices)
	}
	if err != nil {
		d.Log.Warn("GPU isolation is unavailable: ranks can open all GPUs of the node and are restricted only by CUDA_VISIBLE_DEVICES", "error", err)
		return launch.ViewNode
	}
	return viewOf(devices, len(d.Lane.GPUs))
}

// viewOf returns the view of a cgroup that allows these devices. The driver's setting devices can add GPUs.
func viewOf(devices []cgroup.Device, laneGPUs int) launch.GPUView {
	gpus := make(map[uint32]bool)
	for _, d := range devices {
		if !d.Block && d.Major == nvidiaMajor && d.Minor < nvidiaModeset {
			gpus[d.Minor] = true
		}
	}
	if len(gpus) != laneGPUs {
		return launch.ViewUnknown
	}
	return launch.ViewLane
}

func (h Hook) devices(c lane.Config) ([]cgroup.Device, error) {
	gpus, err := h.NVML()
	if err != nil {
		return nil, err
	}
	minors := make([]int, len(c.GPUs))
	for i, g := range c.GPUs {
		if minors[i], err = gpus.Minor(g.UUID); err != nil {
			return nil, err
		}
	}
	if _, err := majorOf("/", "nvidia-uvm"); err != nil && c.Node.MockNode == "" {
		// CUDA would load it, and then not be let in.
		return nil, fmt.Errorf("%w: load it at boot with nvidia-modprobe -u -c 0", err)
	}
	return devicesOf("/", minors, c.Node.Devices)
}

// devicesOf lists what the ranks of a lane may open, by the minor numbers of its
// GPUs and the patterns of further files. The node's files are below root.
func devicesOf(root string, minors []int, more []string) ([]cgroup.Device, error) {
	devices := slices.Clone(usualDevices)
	if uvm, err := majorOf(root, "nvidia-uvm"); err == nil {
		devices = append(devices, cgroup.Device{Major: uvm, Minor: cgroup.AnyMinor})
	}
	for _, minor := range minors {
		devices = append(devices, cgroup.Device{Major: nvidiaMajor, Minor: uint32(minor)})
		parts, err := partsOf(root, minor)
		if err != nil {
			return nil, err
		}
		devices = append(devices, parts...)
	}
	for _, pattern := range slices.Concat(sharedDevices, more) {
		files, err := filepath.Glob(filepath.Join(root, pattern))
		if err != nil {
			return nil, fmt.Errorf("look up the devices %s: %w", pattern, err)
		}
		for _, file := range files {
			if d, is := deviceAt(file); is {
				devices = append(devices, d)
			}
		}
	}
	return devices, nil
}

// partsOf returns the devices that open the MIG instances of a GPU; their
// numbers are in files of the driver's.
func partsOf(root string, minor int) ([]cgroup.Device, error) {
	var parts []cgroup.Device
	gpu := filepath.Join(root, "proc/driver/nvidia/capabilities", fmt.Sprintf("gpu%d", minor), "mig")
	for _, pattern := range []string{"gi*/access", "gi*/ci*/access"} {
		files, err := filepath.Glob(filepath.Join(gpu, pattern))
		if err != nil {
			return nil, err
		}
		for _, file := range files {
			content, err := os.ReadFile(file)
			if err != nil {
				return nil, fmt.Errorf("read the device of a MIG instance: %w", err)
			}
			major, err := majorOf(root, "nvidia-caps")
			if err != nil {
				return nil, err
			}
			for line := range strings.Lines(string(content)) {
				if value, is := strings.CutPrefix(line, "DeviceFileMinor:"); is {
					number, err := strconv.ParseUint(strings.TrimSpace(value), 10, 32)
					if err != nil {
						return nil, fmt.Errorf("read the device of a MIG instance in %s: %w", file, err)
					}
					parts = append(parts, cgroup.Device{Major: major, Minor: uint32(number)})
				}
			}
		}
	}
	return parts, nil
}

// majorOf returns the number that the kernel gave to the devices of a module
// when that was loaded.
func majorOf(root, module string) (uint32, error) {
	devices, err := os.ReadFile(filepath.Join(root, "proc/devices"))
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(devices)) {
		if fields := strings.Fields(line); len(fields) == 2 && fields[1] == module {
			major, err := strconv.ParseUint(fields[0], 10, 32)
			return uint32(major), err
		}
	}
	return 0, fmt.Errorf("the kernel module %s is not loaded", module)
}

func deviceAt(path string) (cgroup.Device, bool) {
	var s unix.Stat_t
	if unix.Stat(path, &s) != nil {
		return cgroup.Device{}, false
	}
	kind := s.Mode & unix.S_IFMT
	number := uint64(s.Rdev)
	return cgroup.Device{Block: kind == unix.S_IFBLK, Major: unix.Major(number), Minor: unix.Minor(number)},
		kind == unix.S_IFBLK || kind == unix.S_IFCHR
}

package gpus

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/node/devfiles"
	"github.com/gangd/gangd/plugins/driver/cgroup"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// defaultDevices are the devices that every lane may open. None of them gives access to a particular GPU. The numbers
// are from Linux's devices.txt.
var defaultDevices = []cgroup.Device{
	{Major: 1, Minor: 3},                            // null
	{Major: 1, Minor: 5},                            // zero
	{Major: 1, Minor: 7},                            // full
	{Major: 1, Minor: 8},                            // random
	{Major: 1, Minor: 9},                            // urandom
	{Major: 5, Minor: 0},                            // tty
	{Major: 5, Minor: 2},                            // ptmx
	{Major: 136, Minor: cgroup.AnyMinor},            // pts/*
	{Major: 10, Minor: 229},                         // fuse, with which launchers mount images
	{Major: 10, Minor: 237},                         // loop-control
	{Block: true, Major: 7, Minor: cgroup.AnyMinor}, // loop*, with which root mounts images
	{Major: devfiles.NVIDIAMajor, Minor: devfiles.ControlMinor}, // shared by all GPUs, like the nvidia-uvm devices
	{Major: devfiles.NVIDIAMajor, Minor: devfiles.ModesetMinor}, // nvidia-modeset
}

// sharedDevices are the files of devices that move data between GPUs, disks and
// other nodes. Their numbers differ from node to node.
var sharedDevices = []string{"/dev/infiniband/*", "/dev/gdrdrv", "/dev/nvidia-fs*"}

// createDevices creates the device files that the ranks cannot create themselves. A program that does not need them
// still runs, so a failure is only a warning.
func (h Hook) createDevices(ctx context.Context, c lane.Config, channel int) {
	if c.Node.MockNode != "" { // the GPUs are simulated, so leave the host's real device files alone
		return
	}
	host := devfiles.Host(h.Root)
	if err := host.Prepare(ctx); err != nil {
		h.Warn(fmt.Sprintf("CUDA may not start on this node: %v; ask an operator to repair its NVIDIA driver", err))
	}
	if channel == sharedChannel {
		return
	}
	if err := host.CreateIMEXChannel(channel); err != nil {
		h.Warn(fmt.Sprintf("multi-node NVLink may not work on this node: %v; ask an operator to create IMEX channel %d", err, channel))
	}
}

// confine restricts the ranks to their own GPUs, if the node supports that. extraGlobs matches additional device
// files to allow. It returns the set of GPUs that the ranks can open.
func (h Hook) confine(d *launch.LaneDraft, extraGlobs []string) launch.GPUView {
	devices, err := h.devices(d.Lane, extraGlobs)
	if err == nil {
		err = h.Group.AllowDevices(devices)
	}
	if err != nil {
		d.Log.Warn("GPU isolation is unavailable: ranks can open all GPUs of the node and are restricted only by CUDA_VISIBLE_DEVICES", "error", err)
		return launch.ViewNode
	}
	return viewOf(devices, len(d.Lane.GPUs))
}

// viewOf returns the GPU view of a cgroup that allows these devices. The driver's devices setting can add GPUs to it.
func viewOf(devices []cgroup.Device, laneGPUs int) launch.GPUView {
	gpus := make(map[uint32]bool)
	for _, d := range devices {
		if !d.Block && d.Major == devfiles.NVIDIAMajor && d.Minor < devfiles.ModesetMinor {
			gpus[d.Minor] = true
		}
	}
	if len(gpus) != laneGPUs {
		return launch.ViewUnknown
	}
	return launch.ViewLane
}

func (h Hook) devices(c lane.Config, extraGlobs []string) ([]cgroup.Device, error) {
	nvml, err := h.NVML()
	if err != nil {
		return nil, err
	}
	minors := make([]int, len(c.GPUs))
	for i, g := range c.GPUs {
		minors[i], err = nvml.Minor(g.UUID)
		if err != nil {
			return nil, err
		}
	}
	return devicesOf(h.Root, minors, extraGlobs)
}

// devicesOf returns the devices that a lane's ranks may open, given the minor numbers of its GPUs and the glob
// patterns of additional device files. root is the root of the node's file system.
func devicesOf(root string, minors []int, extraGlobs []string) ([]cgroup.Device, error) {
	devices := slices.Clone(defaultDevices)
	if uvm, err := devfiles.Host(root).Major(devfiles.UVM); err == nil {
		devices = append(devices, cgroup.Device{Major: uvm, Minor: cgroup.AnyMinor})
	}
	for _, minor := range minors {
		devices = append(devices, cgroup.Device{Major: devfiles.NVIDIAMajor, Minor: uint32(minor)})
		mig, err := migDevices(root, minor)
		if err != nil {
			return nil, err
		}
		devices = append(devices, mig...)
	}
	for _, pattern := range slices.Concat(sharedDevices, extraGlobs) {
		files, err := filepath.Glob(filepath.Join(root, pattern))
		if err != nil {
			return nil, fmt.Errorf("look up the devices %s: %w", pattern, err)
		}
		for _, file := range files {
			if d, ok := deviceAt(file); ok {
				devices = append(devices, d)
			}
		}
	}
	return devices, nil
}

// migDevices returns the devices that give access to a GPU's MIG instances. It reads their numbers from the driver's
// files in /proc.
func migDevices(root string, minor int) ([]cgroup.Device, error) {
	var devices []cgroup.Device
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
			major, err := devfiles.Host(root).Major("nvidia-caps")
			if err != nil {
				return nil, err
			}
			for line := range strings.Lines(string(content)) {
				if value, ok := strings.CutPrefix(line, "DeviceFileMinor:"); ok {
					number, err := strconv.ParseUint(strings.TrimSpace(value), 10, 32)
					if err != nil {
						return nil, fmt.Errorf("read the device of a MIG instance in %s: %w", file, err)
					}
					devices = append(devices, cgroup.Device{Major: major, Minor: uint32(number)})
				}
			}
		}
	}
	return devices, nil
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

// Package devfiles loads the NVIDIA driver's optional kernel modules, and creates their device files.
//
// The driver's libraries normally run the setuid program nvidia-modprobe for this on first use, which does not work
// for a tenant's user or in a container. The NVIDIA Container Toolkit does the same setup for the same reason.
package devfiles

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// The NVIDIA driver's fixed device numbers.
const (
	NVIDIAMajor  = 195 // the device with minor number N is /dev/nvidiaN
	ModesetMinor = 254
	ControlMinor = 255
)

// UVM is the unified memory kernel module, without which CUDA cannot initialize.
const UVM = "nvidia-uvm"

const modprobeTimeout = time.Minute

// Host is the root directory of a node's /dev, /proc and /sys.
type Host string

func (h Host) path(name string) string { return filepath.Join(string(h), name) }

func (h Host) exists(name string) bool {
	_, err := os.Stat(h.path(name))
	return err == nil
}

// Prepare makes CUDA and Vulkan usable for unprivileged processes. It does nothing
// without root, or on a host whose kernel has no NVIDIA driver.
func (h Host) Prepare(ctx context.Context) error {
	if os.Geteuid() != 0 || !h.exists(paramsFile) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, modprobeTimeout)
	defer cancel()
	err := h.prepareUVM(ctx)
	_ = h.prepareModeset(ctx) // only graphics programs need it, and a compute-only driver may lack it
	return err
}

// prepareUVM loads the unified memory module if necessary, and creates its device files.
func (h Host) prepareUVM(ctx context.Context) error {
	major, err := h.Major(UVM)
	if err != nil {
		loadErr := h.modprobe(ctx, UVM)
		major, err = h.Major(UVM)
		if err != nil {
			return cmp.Or(loadErr, err)
		}
	}
	// The driver's access parameters do not apply to the UVM devices.
	return errors.Join(h.create("/dev/nvidia-uvm", major, 0, worldAccessible), h.create("/dev/nvidia-uvm-tools", major, 1, worldAccessible))
}

// prepareModeset loads the modeset module if necessary, and creates its device file.
func (h Host) prepareModeset(ctx context.Context) error {
	const loaded = "/sys/module/nvidia_modeset"
	if !h.exists(loaded) {
		if err := h.modprobe(ctx, "nvidia-modeset"); !h.exists(loaded) {
			return err
		}
	}
	return h.create("/dev/nvidia-modeset", NVIDIAMajor, ModesetMinor, h.configuredAccess())
}

// modprobe loads a kernel module. It can return an error even if the module was loaded, because a keeper reaps all of
// its child processes elsewhere.
func (h Host) modprobe(ctx context.Context, module string) error {
	configured, _ := os.ReadFile(h.path("/proc/sys/kernel/modprobe"))
	program := cmp.Or(strings.TrimSpace(string(configured)), "/sbin/modprobe")
	cmd := exec.CommandContext(ctx, h.path(program), module)
	cmd.WaitDelay = time.Second
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("modprobe %s: %.500s", module, cmp.Or(strings.TrimSpace(string(out)), err.Error()))
	}
	return nil
}

// Major returns the major device number that the kernel assigned to a module when it was loaded.
func (h Host) Major(module string) (uint32, error) {
	devices, err := os.ReadFile(h.path("/proc/devices"))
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

// create creates a character device file. An existing file keeps its permissions, unless its device number is out of
// date. Other processes may be creating the same file, so it is renamed into place atomically.
func (h Host) create(name string, major, minor uint32, a access) error {
	path := h.path(name)
	number := unix.Mkdev(major, minor)
	var stat unix.Stat_t
	current := unix.Stat(path, &stat) == nil && stat.Mode&unix.S_IFMT == unix.S_IFCHR && uint64(stat.Rdev) == number
	if current || a.unmanaged {
		return nil
	}
	temp := filepath.Join(filepath.Dir(path), ".gangd-"+rand.Text())
	if err := unix.Mknod(temp, unix.S_IFCHR, int(number)); err != nil {
		return &fs.PathError{Op: "mknod", Path: path, Err: err}
	}
	defer os.Remove(temp)
	if err := errors.Join(os.Chown(temp, a.uid, a.gid), os.Chmod(temp, a.mode)); err != nil {
		return err
	}
	return os.Rename(temp, path)
}

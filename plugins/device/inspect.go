package main

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/node/gpu"
	"github.com/gangd/gangd/plugins/driver/lane"
)

const (
	// keeperCommand is the prefix of a keeper's command line.
	keeperCommand = "gangd-driver\x00"
	// maxAncestors limits how far inspect walks up the process tree.
	maxAncestors = 64
)

// inspector determines the origin of a process that NVML lists.
type inspector struct {
	proc string // the mount point of procfs
	// simulated is true for simulated GPUs, which may list processes that do not exist.
	simulated bool
}

// inspect is a gpu.Inspector. A process belongs to Nomad if it or an ancestor is a keeper, has a lane's environment
// variable, or has this plugin's reservation variable for the GPU. Ancestors count because programs that set their
// process title overwrite their environment.
func (in inspector) inspect(pid int, uuid string) (gpu.Origin, string) {
	comm, err := in.read(pid, "comm")
	switch {
	case err != nil && in.simulated:
		return gpu.OriginForeign, ""
	case err != nil: // the process has exited, or Nomad runs in another PID namespace
		return gpu.OriginUnknown, ""
	}
	origin := gpu.OriginForeign
	name := strings.TrimSpace(comm)
	// A container's processes descend from the container runtime, not from the process that requested the container.
	if in.mountNamespace(strconv.Itoa(pid)) != in.mountNamespace("self") {
		origin = gpu.OriginUnknown
	}
	for range maxAncestors {
		command, _ := in.read(pid, "cmdline") // on an error the command is empty, and matches nothing
		environ, err := in.read(pid, "environ")
		has := func(variable string) bool { return strings.Contains("\x00"+environ, "\x00"+variable+"=") }
		if strings.HasPrefix(command, keeperCommand) || has(lane.EnvDir) || has(reservationVariable(uuid)) {
			return gpu.OriginNomad, name
		}
		parent, known := in.parent(pid)
		switch {
		case err != nil || !known:
			return gpu.OriginUnknown, name
		case parent <= 1:
			return origin, name
		}
		pid = parent
	}
	return gpu.OriginUnknown, name
}

func (in inspector) read(pid int, file string) (string, error) {
	content, err := os.ReadFile(filepath.Join(in.proc, strconv.Itoa(pid), file))
	return string(content), err
}

func (in inspector) parent(pid int) (parent int, known bool) {
	status, _ := in.read(pid, "status")
	_, rest, _ := strings.Cut(status, "\nPPid:")
	value, _, _ := strings.Cut(rest, "\n")
	parent, err := strconv.Atoi(strings.TrimSpace(value))
	return parent, err == nil
}

// mountNamespace identifies a process's mount namespace. It returns "" if the process is exiting or may not be inspected.
func (in inspector) mountNamespace(pid string) string {
	name, _ := os.Readlink(filepath.Join(in.proc, pid, "ns", "mnt"))
	return name
}

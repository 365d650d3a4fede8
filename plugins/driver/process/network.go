package process

import (
	"errors"
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

const networkRequirement = "private_network requires a Nomad client that runs as root, or unprivileged user namespaces"

// AllowPrivateNetwork lets a new process call IsolateNetwork. Without root, the process gets a user
// namespace in which it keeps its IDs. It stays in the host's network.
func AllowPrivateNetwork(attr *syscall.SysProcAttr) {
	if uid, gid := os.Geteuid(), os.Getegid(); uid != 0 {
		attr.Cloneflags = unix.CLONE_NEWUSER
		attr.AmbientCaps = []uintptr{unix.CAP_SYS_ADMIN, unix.CAP_NET_ADMIN}
		attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: uid, HostID: uid, Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: gid, HostID: gid, Size: 1}}
	}
}

// CheckPrivateNetwork returns an error if IsolateNetwork would fail on this node.
func CheckPrivateNetwork() error {
	attr := &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNET, AmbientCaps: []uintptr{unix.CAP_NET_ADMIN}}
	AllowPrivateNetwork(attr)
	// The child fails on this invalid path only if all earlier steps succeed.
	if _, err := syscall.ForkExec(os.DevNull+"/probe", nil, &syscall.ProcAttr{Sys: attr}); !errors.Is(err, unix.ENOTDIR) {
		return fmt.Errorf("%s: %w", networkRequirement, err)
	}
	return nil
}

// IsolateNetwork gives all later children one network namespace with only loopback. After an error,
// no child may be started.
func (s *Spawner) IsolateNetwork() error {
	s.privateNetwork = true
	result := make(chan error)
	s.forks <- func() { result <- unshareNetwork() }
	if err := <-result; err != nil {
		return fmt.Errorf("%s: %w", networkRequirement, err)
	}
	return nil
}

func unshareNetwork() error {
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return err
	}
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(socket)
	loopback, _ := unix.NewIfreq("lo") // fails only for a long name
	loopback.SetUint16(unix.IFF_UP)
	if err := unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, loopback); err != nil || os.Geteuid() == 0 {
		return err
	}
	var none [2]unix.CapUserData // children must not inherit what AllowPrivateNetwork has granted
	return unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0])
}

// Socket is socket(2) in the network namespace of the children.
func (s *Spawner) Socket(domain, kind, protocol int) (fd int, err error) {
	created := make(chan struct{})
	s.forks <- func() {
		defer close(created)
		fd, err = unix.Socket(domain, kind, protocol)
	}
	<-created
	return fd, err
}

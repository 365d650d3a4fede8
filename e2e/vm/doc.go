// Package vm tests the .deb on a Debian VM with systemd, cgroup v2 and NFS, which
// QEMU emulates without an outside network. `make test-vm` runs it.
package vm

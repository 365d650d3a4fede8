// Package oldkernel repeats tests without the system calls that RHEL 8's kernel and Linux 5.4 lack.
//
// It cannot simulate the absence of newer mount options, such as hidepid=invisible. `make test-vm` can boot Linux 5.10.
package oldkernel

import (
	"errors"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// envFiltered is set for the repeated tests.
const envFiltered = "GANGD_TEST_OLD_KERNEL"

// lastCall is the last system call of the mount API of Linux 5.2, which RHEL 8 has too. Later calls have higher
// numbers on all architectures.
const lastCall = unix.SYS_FSPICK

// Repeat runs this binary's tests that match a pattern again, in a child whose newer system calls fail with ENOSYS.
// It needs root, and the pattern must not match the calling test.
func Repeat(t *testing.T, pattern string) {
	t.Helper()
	if os.Getenv(envFiltered) != "" {
		t.Fatalf("the pattern %s matches the test that repeats it", pattern)
	}
	cmd := exec.Command(os.Args[0], "-test.v", "-test.run", pattern)
	cmd.Env = append(os.Environ(), envFiltered+"=1")
	var output []byte
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine, and its filter with it
		err := filterThread()
		if err == nil {
			output, err = cmd.CombinedOutput()
		}
		result <- err
	}()
	err := <-result
	if errors.Is(err, unix.ECHILD) { // a process.Spawner has reaped the child, so only its output shows the result
		err = nil
	}
	ranTests := strings.Contains(string(output), "--- PASS")
	if err != nil || !ranTests || !slices.Contains(strings.Split(string(output), "\n"), "PASS") {
		t.Fatalf("without newer system calls: %v\n%s", err, output)
	}
}

// filterThread installs a seccomp filter for this thread and its children. It blocks a range of numbers, which also
// covers the calls of future kernels, as a list of names would not.
func filterThread() error {
	const numberOffset = 0 // in struct seccomp_data
	program := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: numberOffset},
		{Code: unix.BPF_JMP | unix.BPF_JGT | unix.BPF_K, K: lastCall, Jt: 0, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	filter := unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]}
	_, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&filter)))
	if errno != 0 {
		return os.NewSyscallError("install a seccomp filter", errno)
	}
	return nil
}

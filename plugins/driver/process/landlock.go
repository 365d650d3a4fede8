package process

import (
	"fmt"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Confine keeps later children from tracing their user's other processes, and from using those processes' mounts and
// descriptors through /proc. It needs CAP_SYS_ADMIN, and Linux 6.7 with Landlock.
func (s *Spawner) Confine() error {
	rules, err := permissiveRules()
	if err != nil {
		return err
	}
	result := make(chan unix.Errno)
	s.forks <- func() {
		_, _, errno := unix.Syscall(unix.SYS_LANDLOCK_RESTRICT_SELF, rules, 0, 0)
		result <- errno
	}
	if errno := <-result; errno != 0 {
		return fmt.Errorf("enter a Landlock domain: %w", errno)
	}
	return nil
}

// permissiveRules returns a Landlock ruleset that allows binding to every port. Any ruleset restricts ptrace,
// but it must handle some access, and one for files would forbid mounts. See landlock(7).
var permissiveRules = sync.OnceValues(func() (uintptr, error) {
	const ruleNetPort = 2
	handled := struct{ files, net uint64 }{net: unix.LANDLOCK_ACCESS_NET_BIND_TCP}
	rules, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, uintptr(unsafe.Pointer(&handled)), unsafe.Sizeof(handled), 0)
	for port := uint64(0); errno == 0 && port < 1<<16; port++ {
		rule := [2]uint64{handled.net, port}
		_, _, errno = unix.Syscall6(unix.SYS_LANDLOCK_ADD_RULE, rules, ruleNetPort, uintptr(unsafe.Pointer(&rule)), 0, 0, 0)
	}
	if errno != 0 {
		return 0, fmt.Errorf("create a Landlock ruleset, which needs Linux 6.7: %w", errno)
	}
	return rules, nil
})

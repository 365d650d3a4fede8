package process

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// SetHostname gives later children a UTS namespace with this host name. It needs CAP_SYS_ADMIN.
func (s *Spawner) SetHostname(name string) error {
	result := make(chan error)
	s.forks <- func() {
		err := unix.Unshare(unix.CLONE_NEWUTS)
		if err == nil {
			err = unix.Sethostname([]byte(name))
		}
		result <- err
	}
	if err := <-result; err != nil {
		return fmt.Errorf("set the host name to %s: %w", name, err)
	}
	return nil
}

//go:build !linux

package devcluster

import (
	"errors"
	"net"
)

// peerUID is never called, because clusters run only on Linux.
func peerUID(*net.UnixConn) (int, error) { return 0, errors.ErrUnsupported }

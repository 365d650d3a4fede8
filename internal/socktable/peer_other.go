//go:build !linux

package socktable

import (
	"errors"
	"net"
)

// PeerUID returns errors.ErrUnsupported.
func PeerUID(net.Conn) (int, error) { return 0, errors.ErrUnsupported }

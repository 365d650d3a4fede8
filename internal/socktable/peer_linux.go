package socktable

import (
	"errors"
	"net"
	"net/netip"

	"golang.org/x/sys/unix"
)

// PeerUID returns the user who created the other end of a TCP connection within this network namespace.
func PeerUID(conn net.Conn) (int, error) {
	table, err := Open(unix.Socket)
	if err != nil {
		return 0, err
	}
	defer table.Close()
	peer, found, err := table.connection(addrPort(conn.RemoteAddr()), addrPort(conn.LocalAddr()))
	if err != nil {
		return 0, err
	}
	// A socket that its program has closed has no inode, and may appear to be root's.
	if !found || peer.Inode == 0 {
		return 0, errors.New("no program on this machine holds its other end")
	}
	return int(peer.UID), nil
}

func addrPort(address net.Addr) netip.AddrPort {
	tcp := address.(*net.TCPAddr).AddrPort()
	return netip.AddrPortFrom(tcp.Addr().Unmap(), tcp.Port())
}

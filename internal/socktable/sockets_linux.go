package socktable

import (
	"encoding/binary"
	"net/netip"

	"golang.org/x/sys/unix"
)

// Socket is a TCP socket in any state.
type Socket struct {
	Local, Remote netip.AddrPort
	// Inode is 0 if no process holds the socket, as in the minute after its connection has closed.
	Inode                  uint32
	Listening, Established bool
}

// Sockets returns all TCP sockets.
func (t Table) Sockets() ([]Socket, error) {
	const (
		tcpEstablished = 1
		allStates      = 1<<12 - 1
	)
	var all []Socket
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
		request := diagRequest{Family: family, Protocol: unix.IPPROTO_TCP, States: allStates}
		err := t.query(unix.NLM_F_DUMP, request, func(m diagMessage, _ []byte) {
			all = append(all, Socket{
				Local:       endpoint(m.Family, m.ID.Local, m.ID.LocalPort),
				Remote:      endpoint(m.Family, m.ID.Remote, m.ID.RemotePort),
				Inode:       m.Inode,
				Listening:   m.State == tcpListen,
				Established: m.State == tcpEstablished,
			})
		})
		if err != nil {
			return nil, tableError(err)
		}
	}
	return all, nil
}

// endpoint decodes one end of a socketID. An IPv4-mapped address becomes an IPv4 address.
func endpoint(family uint8, address [16]byte, port [2]byte) netip.AddrPort {
	ip := netip.AddrFrom16(address).Unmap()
	if family == unix.AF_INET {
		ip = netip.AddrFrom4([4]byte(address[:4]))
	}
	return netip.AddrPortFrom(ip, binary.BigEndian.Uint16(port[:]))
}

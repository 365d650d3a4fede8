package socktable

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"
)

// The constants and structures are those of sock_diag(7) and linux/inet_diag.h. Unlike /proc/net/tcp6, that
// interface says whether an IPv6 listener also accepts IPv4, and does not walk every connection of the host.
const (
	tcpListen = 10 // the TCP_LISTEN socket state
	// attributeV6Only is INET_DIAG_SKV6ONLY, which Linux has since 4.2.
	attributeV6Only = 11
	noCookie        = ^uint32(0)
	// maxReplyBytes is the maximum size of a netlink datagram from the kernel.
	maxReplyBytes = 32 << 10
)

// socketID is struct inet_diag_sockid. Ports and addresses are in network byte order.
type socketID struct {
	LocalPort, RemotePort [2]byte
	Local, Remote         [16]byte
	Interface             uint32
	Cookie                [2]uint32
}

// diagRequest is struct inet_diag_req_v2.
type diagRequest struct {
	Family, Protocol, Extensions, _ uint8
	States                          uint32
	ID                              socketID
}

// diagMessage is struct inet_diag_msg.
type diagMessage struct {
	Family, State, Timer, Retransmits          uint8
	ID                                         socketID
	Expires, ReadQueue, WriteQueue, UID, Inode uint32
}

// Listener is a listening TCP socket.
type Listener struct {
	Address netip.AddrPort
	// v6Only is false if a socket on [::] also accepts IPv4.
	v6Only bool
	Inode  uint32
	// cookie is never reused, unlike the inode number.
	cookie [2]uint32
}

// Accepts reports whether a connection to the address, on the listener's port, can reach it.
func (l Listener) Accepts(address netip.Addr) bool {
	switch own := l.Address.Addr(); own {
	case netip.IPv4Unspecified():
		return address.Is4()
	case netip.IPv6Unspecified():
		return address.Is6() || !l.v6Only
	default:
		return address == own
	}
}

// LocalAddress returns an address that reaches the listener. It prefers IPv4, because many hosts lack ::1.
func (l Listener) LocalAddress() netip.Addr {
	for _, loopback := range []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()} {
		if l.Accepts(loopback) {
			return loopback
		}
	}
	return l.Address.Addr()
}

// Table reads the TCP sockets of a network namespace.
type Table struct{ fd int }

// Open opens the socket table of a network namespace. The socket function works like socket(2), and selects the
// namespace by creating its sockets there.
func Open(socket func(domain, kind, protocol int) (fd int, err error)) (Table, error) {
	fd, err := socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return Table{}, tableError(err)
	}
	return Table{fd}, nil
}

func tableError(err error) error {
	return fmt.Errorf("list the host's sockets, which requires the kernel module tcp_diag: %w", err)
}

// Close releases the table.
func (t Table) Close() { _ = unix.Close(t.fd) }

// Listeners returns all listening sockets.
func (t Table) Listeners() ([]Listener, error) {
	var all []Listener
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
		request := diagRequest{Family: family, Protocol: unix.IPPROTO_TCP, States: 1 << tcpListen}
		err := t.query(unix.NLM_F_DUMP, request, func(m diagMessage, attributes []byte) {
			all = append(all, parseListener(m, attributes))
		})
		if err != nil {
			return nil, tableError(err)
		}
	}
	return all, nil
}

func parseListener(m diagMessage, attributes []byte) Listener {
	return Listener{
		Address: endpoint(m.Family, m.ID.Local, m.ID.LocalPort),
		v6Only:  isSet(attributes, attributeV6Only),
		Inode:   m.Inode,
		cookie:  m.ID.Cookie,
	}
}

// isSet reports whether a list of netlink attributes has a one-byte flag that is not 0.
func isSet(attributes []byte, flag uint16) bool {
	for len(attributes) > unix.SizeofNlAttr {
		length := int(binary.NativeEndian.Uint16(attributes))
		if binary.NativeEndian.Uint16(attributes[2:]) == flag {
			return attributes[unix.SizeofNlAttr] != 0
		}
		padded := (max(length, unix.SizeofNlAttr) + unix.NLA_ALIGNTO - 1) &^ (unix.NLA_ALIGNTO - 1)
		attributes = attributes[min(padded, len(attributes)):]
	}
	return false
}

// Family returns AF_INET or AF_INET6.
func Family(address netip.Addr) int {
	if address.Is4() {
		return unix.AF_INET
	}
	return unix.AF_INET6
}

// Connected reports whether a connection from remote has arrived at local. It need not be accepted yet.
func (t Table) Connected(local, remote netip.AddrPort) (bool, error) {
	_, found, err := t.connection(local, remote)
	return found, err
}

// connection returns the socket at the local end of a connection.
func (t Table) connection(local, remote netip.AddrPort) (socket diagMessage, found bool, _ error) {
	id := socketID{Cookie: [2]uint32{noCookie, noCookie}}
	binary.BigEndian.PutUint16(id.LocalPort[:], local.Port())
	binary.BigEndian.PutUint16(id.RemotePort[:], remote.Port())
	copy(id.Local[:], local.Addr().AsSlice())
	copy(id.Remote[:], remote.Addr().Unmap().AsSlice())
	request := diagRequest{Family: uint8(Family(local.Addr())), Protocol: unix.IPPROTO_TCP, ID: id}
	err := t.query(unix.NLM_F_ACK, request, func(m diagMessage, _ []byte) {
		socket = m
		found = m.State != tcpListen // if there is no such connection, the kernel returns the listener
	})
	if err != nil && !errors.Is(err, unix.ENOENT) {
		return diagMessage{}, false, tableError(err)
	}
	return socket, found, nil
}

// query sends a request, and calls each for every socket in the response.
func (t Table) query(flags uint16, request diagRequest, each func(m diagMessage, attributes []byte)) error {
	header := unix.NlMsghdr{Len: uint32(unix.SizeofNlMsghdr + binary.Size(request)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST | flags}
	packet, err := binary.Append(nil, binary.NativeEndian, struct {
		unix.NlMsghdr
		Request diagRequest
	}{header, request})
	if err != nil {
		return err
	}
	// A connected socket receives from the kernel only.
	if err := unix.Connect(t.fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return err
	}
	if _, err := unix.Write(t.fd, packet); err != nil {
		return err
	}
	buffer := make([]byte, maxReplyBytes)
	for {
		n, err := unix.Read(t.fd, buffer)
		if err != nil {
			return err
		}
		replies, err := syscall.ParseNetlinkMessage(buffer[:n])
		if err != nil {
			return err
		}
		for _, reply := range replies {
			if reply.Header.Type == unix.NLMSG_DONE || reply.Header.Type == unix.NLMSG_ERROR {
				return replyError(reply)
			}
			var m diagMessage
			size, err := binary.Decode(reply.Data, binary.NativeEndian, &m)
			if err != nil {
				return err
			}
			each(m, reply.Data[size:])
		}
	}
}

// replyError returns the error in the last message of a response, which holds 0 or a negated errno.
func replyError(last syscall.NetlinkMessage) error {
	var code int32
	if _, err := binary.Decode(last.Data, binary.NativeEndian, &code); err != nil || code == 0 {
		return err
	}
	return syscall.Errno(-code)
}

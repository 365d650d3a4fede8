package independence

import (
	"net/netip"

	"github.com/gangd/gangd/internal/socktable"
)

// evidence decides from samples of a node's sockets whether the members have met. They have if either holds:
//
//   - A connection has used the gang's MASTER_PORT. The kernel lists a connection for a minute after it has closed,
//     so this finds even a brief one.
//   - The lane has accepted a connection from outside the lane. This finds a rendezvous at any other port, and MPI.
//
// Connections that the lane opens to other ports do not count, because programs also download packages and data.
type evidence struct {
	masterPort uint16
	// listening holds the ports on which the lane has listened. A server may close its listener after the rendezvous.
	listening map[uint16]bool
	// own holds the inodes of the lane's sockets in the previous sample. A process that is exiting still has its
	// sockets, but no longer lists them, so its end of a connection would seem to be outside the lane.
	own map[uint32]bool
}

func newEvidence(masterPort uint16) *evidence {
	return &evidence{masterPort: masterPort, listening: make(map[uint16]bool)}
}

// showsConnection examines one sample. listed holds the inodes of the sockets that the lane's processes list.
func (e *evidence) showsConnection(sockets []socktable.Socket, listed map[uint32]bool) bool {
	own := make(map[uint32]bool)
	for _, s := range sockets {
		if listed[s.Inode] || e.own[s.Inode] {
			own[s.Inode] = true
		}
	}
	e.own = own

	type ends struct{ local, remote netip.AddrPort }
	ownEnds := make(map[ends]bool)
	for _, s := range sockets {
		switch {
		case !own[s.Inode]:
		case s.Listening:
			e.listening[s.Local.Port()] = true
		default:
			ownEnds[ends{s.Local, s.Remote}] = true
		}
	}
	for _, s := range sockets {
		usesMasterPort := !s.Listening && (s.Local.Port() == e.masterPort || s.Remote.Port() == e.masterPort)
		isAccepted := s.Established && own[s.Inode] && e.listening[s.Local.Port()]
		if usesMasterPort || isAccepted && !ownEnds[ends{s.Remote, s.Local}] {
			return true
		}
	}
	return false
}

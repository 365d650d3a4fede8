// Package laneport connects to a TCP port only if a lane's own processes listen on it.
//
// A listening socket belongs to the lane if one of the lane's processes has it open. The socket's Unix user proves
// nothing, because other lanes may run as the same user.
package laneport

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/gangd/gangd/internal/socktable"
)

// maxListedPorts limits the ports that an error suggests. NCCL opens many, with high numbers.
const maxListedPorts = 8

// Errors of Check and Dial.
var (
	ErrNotListening = errors.New("no process of the gang listens")
	ErrForeign      = errors.New("a process outside the gang listens")
	ErrDiverted     = errors.New("the connection did not reach the gang's listener")
)

// SocketFunc is socket(2) in the lane's network namespace.
type SocketFunc func(domain, kind, protocol int) (fd int, err error)

// Port is a port number in a lane. It is safe for concurrent use.
type Port struct {
	Number uint16
	Socket SocketFunc
	// Processes returns the PIDs of the lane.
	Processes func() []int

	mu sync.Mutex
	// laneListeners caches the lane's listeners, to avoid reading every descriptor of every process for each connection.
	laneListeners map[socktable.Listener]bool
}

// route is an address, and the listeners that may accept a connection to it.
type route struct {
	address   netip.Addr
	listeners []socktable.Listener
}

// Check returns the error that Dial would return now, without connecting.
func (p *Port) Check() error {
	table, err := socktable.Open(p.Socket)
	if err != nil {
		return err
	}
	defer table.Close()
	_, err = p.find(table)
	return err
}

// Dial connects to the port. It sends no data before it has confirmed that the lane's listener accepted the connection.
func (p *Port) Dial(ctx context.Context) (net.Conn, error) {
	table, err := socktable.Open(p.Socket)
	if err != nil {
		return nil, err
	}
	defer table.Close()
	r, err := p.find(table)
	if err != nil {
		return nil, err
	}
	address := netip.AddrPortFrom(r.address, p.Number)
	conn, err := connect(ctx, p.Socket, address)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", address, err)
	}
	if err := p.confirm(table, r, conn); err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

// find returns a route whose listeners all belong to the lane.
func (p *Port) find(table socktable.Table) (route, error) {
	listeners, err := table.Listeners()
	if err != nil {
		return route{}, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if r, found := p.laneRoute(listeners); found {
		return r, nil
	}
	p.laneListeners = heldBy(p.Processes(), listeners)
	if r, found := p.laneRoute(listeners); found {
		return r, nil
	}
	reason := ErrNotListening
	if slices.ContainsFunc(listeners, func(l socktable.Listener) bool { return l.Address.Port() == p.Number }) {
		reason = ErrForeign
	}
	return route{}, fmt.Errorf("%w on port %d%s", reason, p.Number, p.otherPorts())
}

func (p *Port) laneRoute(listeners []socktable.Listener) (route, bool) {
	foreign := func(l socktable.Listener) bool { return !p.laneListeners[l] }
	for _, l := range listeners {
		if l.Address.Port() != p.Number || foreign(l) {
			continue
		}
		address := l.LocalAddress()
		accepting := p.accepting(listeners, address)
		if !slices.ContainsFunc(accepting, foreign) {
			return route{address, accepting}, true
		}
	}
	return route{}, false
}

// accepting returns every listener that might get a connection to the address. There can be several with
// SO_REUSEPORT, because another lane that runs as the same user can listen on the same port.
func (p *Port) accepting(listeners []socktable.Listener, address netip.Addr) []socktable.Listener {
	return slices.DeleteFunc(slices.Clone(listeners), func(l socktable.Listener) bool {
		return l.Address.Port() != p.Number || !l.Accepts(address)
	})
}

// otherPorts describes the other ports on which the lane listens. That helps with programs that take the next port if
// theirs is in use, as TensorBoard and Jupyter do.
func (p *Port) otherPorts() string {
	others := make(map[uint16]bool)
	for l := range p.laneListeners {
		others[l.Address.Port()] = true
	}
	delete(others, p.Number)
	if len(others) == 0 {
		return ""
	}
	var names []string
	for _, port := range slices.Sorted(maps.Keys(others)) {
		names = append(names, strconv.Itoa(int(port)))
	}
	if len(names) > maxListedPorts {
		names = append(names[:maxListedPorts], "...")
	}
	return " (the gang listens on " + strings.Join(names, ", ") + ")"
}

// confirm guards against a race between find and connect. The route's listeners must be the same afterwards, which
// shows that they held the address in between. The connection's other end must also be at that address: NAT rules, as
// for the ports of Nomad's bridge networks, take effect before any listener.
func (p *Port) confirm(table socktable.Table, r route, conn net.Conn) error {
	listeners, err := table.Listeners()
	if err != nil {
		return err
	}
	current := p.accepting(listeners, r.address)
	isNew := func(l socktable.Listener) bool { return !slices.Contains(r.listeners, l) }
	if len(current) == 0 || slices.ContainsFunc(current, isNew) {
		return fmt.Errorf("%w: the listener on port %d has just changed", ErrDiverted, p.Number)
	}
	client := conn.LocalAddr().(*net.TCPAddr).AddrPort()
	arrived, err := table.Connected(netip.AddrPortFrom(r.address, p.Number), client)
	if err != nil {
		return err
	}
	if !arrived {
		return fmt.Errorf("%w: the node's firewall may redirect port %d; choose another port", ErrDiverted, p.Number)
	}
	return nil
}

// heldBy returns the listeners that the processes have open. It omits the listeners of this process, which a child
// also has open between fork and exec.
func heldBy(pids []int, listeners []socktable.Listener) map[socktable.Listener]bool {
	laneSockets := socketInodes(pids)
	keeperSockets := socketInodes([]int{os.Getpid()})
	held := make(map[socktable.Listener]bool)
	for _, l := range listeners {
		if laneSockets[l.Inode] && !keeperSockets[l.Inode] {
			held[l] = true
		}
	}
	return held
}

func socketInodes(pids []int) map[uint32]bool {
	inodes := make(map[uint32]bool)
	for _, pid := range pids {
		dir := fmt.Sprintf("/proc/%d/fd/", pid)
		descriptors, _ := os.ReadDir(dir) // the process may have ended
		for _, fd := range descriptors {
			target, _ := os.Readlink(dir + fd.Name())
			number, isSocket := strings.CutPrefix(target, "socket:[")
			inode, err := strconv.ParseUint(strings.TrimSuffix(number, "]"), 10, 32)
			if isSocket && err == nil {
				inodes[uint32(inode)] = true
			}
		}
	}
	return inodes
}

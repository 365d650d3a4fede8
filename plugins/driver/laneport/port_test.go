package laneport

import (
	"errors"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/socktable"
)

const port = 6006

// node is a network namespace that the test's goroutine has entered. The lane's sockets belong to child processes,
// and all other sockets to the test.
type node struct {
	t        *testing.T
	lanePIDs []int
}

func newNode(t *testing.T) *node {
	runtime.LockOSThread() // the thread ends with the test
	n := &node{t: t}
	n.must(unix.Unshare(unix.CLONE_NEWNET))
	n.run("ip", "link", "set", "lo", "up")
	return n
}

func (n *node) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) run(argv ...string) {
	n.t.Helper()
	if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
		n.t.Fatalf("%q: %v: %s", argv, err, out)
	}
}

var socketOptions = map[string][2]int{
	"v6only":    {unix.IPPROTO_IPV6, unix.IPV6_V6ONLY},
	"reuseport": {unix.SOL_SOCKET, unix.SO_REUSEPORT},
	"freebind":  {unix.IPPROTO_IP, unix.IP_FREEBIND},
	"defer":     {unix.IPPROTO_TCP, unix.TCP_DEFER_ACCEPT},
}

// listen opens a listening socket. spec is an address, followed by names from socketOptions.
func (n *node) listen(spec string) *os.File {
	n.t.Helper()
	words := strings.Fields(spec)
	address := netip.MustParseAddr(words[0])
	fd, err := unix.Socket(socktable.Family(address), unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	n.must(err)
	file := os.NewFile(uintptr(fd), spec)
	n.t.Cleanup(func() { file.Close() })
	for _, name := range words[1:] {
		n.must(unix.SetsockoptInt(fd, socketOptions[name][0], socketOptions[name][1], 1))
	}
	n.must(unix.Bind(fd, sockaddr(address, port)))
	n.must(unix.Listen(fd, 8))
	return file
}

// startInLane starts a process that has a copy of the socket, and returns a function that ends it.
func (n *node) startInLane(socket *os.File) (stop func()) {
	cmd := exec.Command("sleep", "infinity")
	cmd.ExtraFiles = []*os.File{socket}
	n.must(cmd.Start())
	n.lanePIDs = append(n.lanePIDs, cmd.Process.Pid)
	stop = func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
	n.t.Cleanup(stop)
	return stop
}

func (n *node) listenInLane(spec string) (stop func()) {
	socket := n.listen(spec)
	defer socket.Close()
	return n.startInLane(socket)
}

func (n *node) port(number uint16) *Port {
	return &Port{Number: number, Socket: unix.Socket, Processes: func() []int { return n.lanePIDs }}
}

// dial connects to the port, and returns the address that it reached.
func (n *node) dial(p *Port) (string, error) {
	conn, err := p.Dial(n.t.Context())
	if err != nil {
		return "", err
	}
	defer conn.Close()
	return netip.MustParseAddrPort(conn.RemoteAddr().String()).Addr().String(), nil
}

func TestDial_ReachesOnlyTheLanesListeners(t *testing.T) {
	for _, c := range []struct {
		name, own, foreign string
		reaches            string
		err                error
	}{
		{name: "loopback", own: "127.0.0.1", reaches: "127.0.0.1"},
		{name: "IPv4 wildcard", own: "0.0.0.0", reaches: "127.0.0.1"},
		{name: "IPv6 loopback", own: "::1", reaches: "::1"},
		{name: "dual stack", own: "::", reaches: "127.0.0.1"},
		{name: "mapped address", own: "::ffff:127.0.0.1", reaches: "127.0.0.1"},
		{name: "deferred accept", own: "127.0.0.1 defer", reaches: "127.0.0.1"},
		{name: "same port on another address", own: "127.0.0.2", foreign: "127.0.0.1", reaches: "127.0.0.2"},
		{name: "IPv6 beside a foreign IPv4 listener", own: ":: v6only", foreign: "0.0.0.0", reaches: "::1"},
		{name: "IPv4 beside a foreign IPv6 listener", own: "0.0.0.0", foreign: ":: v6only", reaches: "127.0.0.1"},
		{name: "no listener", err: ErrNotListening},
		{name: "foreign listener", foreign: "0.0.0.0", err: ErrForeign},
		{name: "shared port", own: "127.0.0.1 reuseport", foreign: "127.0.0.1 reuseport", err: ErrForeign},
		{name: "wildcard behind a foreign loopback listener", own: ":: reuseport", foreign: "127.0.0.1 reuseport", err: ErrForeign},
		{name: "address that the node lacks", own: "192.0.2.1 freebind", err: unix.EADDRNOTAVAIL},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := newNode(t)
			n.run("ip", "route", "add", "default", "dev", "lo")
			if c.own != "" {
				n.listenInLane(c.own)
			}
			if c.foreign != "" {
				n.listenOutside(c.foreign)
			}
			if reached, err := n.dial(n.port(port)); reached != c.reaches || !errors.Is(err, c.err) {
				t.Errorf("reached %q with error %v, want %q and %v", reached, err, c.reaches, c.err)
			}
		})
	}
}

// listenOutside starts a listener in a process that is not in the lane, but runs as the lane's Unix user.
func (n *node) listenOutside(spec string) {
	neighbor := node{t: n.t}
	neighbor.listenInLane(spec)
}

func TestDial_RefusesTheKeepersListenerInAChild(t *testing.T) {
	n := newNode(t)
	n.startInLane(n.listen("127.0.0.1"))
	if _, err := n.dial(n.port(port)); !errors.Is(err, ErrForeign) {
		t.Errorf("got %v, want ErrForeign", err)
	}
}

func TestDial_RefusesAListenerThatChangesAfterTheCheck(t *testing.T) {
	n := newNode(t)
	stop := n.listenInLane("127.0.0.1")
	p := n.port(port)
	p.Socket = func(domain, kind, protocol int) (int, error) {
		if domain == unix.AF_INET {
			stop()
			n.listenOutside("127.0.0.1")
		}
		return unix.Socket(domain, kind, protocol)
	}
	if _, err := n.dial(p); !errors.Is(err, ErrDiverted) {
		t.Errorf("got %v, want ErrDiverted", err)
	}
	if _, err := n.dial(p); !errors.Is(err, ErrForeign) {
		t.Errorf("the next connection got %v, want ErrForeign", err)
	}
}

func TestDial_RefusesAPortThatTheFirewallRedirects(t *testing.T) {
	n := newNode(t)
	n.listenInLane("127.0.0.1")
	n.listenOutside("127.0.0.2")
	n.run("nft", "table ip published { chain output { type nat hook output priority -100; tcp dport 6006 dnat to 127.0.0.2; }; }")
	if _, err := n.dial(n.port(port)); !errors.Is(err, ErrDiverted) {
		t.Errorf("got %v, want ErrDiverted", err)
	}
}

func TestCheck_NamesTheLanesOtherPorts(t *testing.T) {
	n := newNode(t)
	n.listenInLane("127.0.0.1")
	if err := n.port(port - 1).Check(); !errors.Is(err, ErrNotListening) || !strings.Contains(err.Error(), "6006") {
		t.Errorf("got %v, want ErrNotListening with the lane's port", err)
	}
	if err := n.port(port).Check(); err != nil {
		t.Errorf("on the lane's port: %v", err)
	}
}

package e2e

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// hostInit is a host's init process. It exits when its standard input, which only the test holds, is closed. The
// kernel then kills the host's other processes, and frees its namespaces with their mounts, links and firewall rules,
// so even a killed test leaves none of them behind. Cgroups would outlive the host, so it has none.
const hostInit = `set -e
mount --make-rprivate /
mount -t proc proc /proc
if mountpoint -q /sys/fs/cgroup; then umount --lazy /sys/fs/cgroup; fi
echo "$1" >/proc/sys/kernel/hostname
echo "$2" >/proc/sys/kernel/ns_last_pid
cat /proc/sys/kernel/random/uuid >boot_id
mount -t tmpfs tmpfs /proc/fs/nfsd
echo 8 >/proc/fs/nfsd/threads # other hosts see its files, as on an NFS server
mount --bind boot_id /proc/sys/kernel/random/boot_id
ip link set lo up
echo booted
cat
exit`

// host is a simulated machine, with its own network, PID, mount and UTS namespaces. Files are shared.
type host struct {
	name   string
	number int // the last byte of its address
	dir    string
	logDir string
	env    []string
	// hub is the host whose bridge connects all hosts. It is nil for the hub itself. No host has a default route.
	hub *host

	boots    int
	init     *exec.Cmd // nil while the power is off
	power    io.Closer
	services map[string]*service
}

// service is a daemon on a host.
type service struct {
	// parent is the nsenter process, which waits for the daemon.
	parent int
	exited chan struct{}
}

func (h *host) address() string { return fmt.Sprint("10.77.0.", h.number) }

// powerOn boots the host, without services.
func (h *host) powerOn(t testing.TB) {
	t.Helper()
	must(t, os.MkdirAll(h.dir, 0o755))
	// Nomad kills the PIDs that it stored before a reboot. In a new PID namespace its new plugins would get the same
	// PIDs, so each boot uses another range.
	lastPID := 1 + h.boots%2*16000
	h.boots++
	cmd := exec.Command("bash", "-c", hostInit, "init", h.name, fmt.Sprint(lastPID))
	cmd.Dir = h.dir
	cmd.Env = h.env
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Setsid: true, Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWPID | syscall.CLONE_NEWNS | syscall.CLONE_NEWUTS,
	}
	power, err := cmd.StdinPipe()
	must(t, err)
	output, err := cmd.StdoutPipe()
	must(t, err)
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		t.Fatalf("create the namespaces of %s, which needs root: %v", h.name, err)
	}
	h.init = cmd
	h.power = power
	h.services = make(map[string]*service)
	if line, _ := bufio.NewReader(output).ReadString('\n'); line != "booted\n" {
		t.Fatalf("boot %s: %s", h.name, line)
	}
	if h.hub == nil {
		h.run(t, "link add eth0 type bridge", "ip", "-batch", "-")
	} else {
		h.hub.run(t, fmt.Sprintf("link add %[1]s type veth peer name eth0 netns %[2]d\nlink set %[1]s master eth0 up", h.name, cmd.Process.Pid), "ip", "-batch", "-")
	}
	// The hardware address survives a reboot, as the neighbors' ARP caches expect.
	h.run(t, fmt.Sprintf("link set eth0 address 02:00:00:00:00:%02x up\naddress add %s/24 dev eth0", h.number, h.address()), "ip", "-batch", "-")
}

// unplug removes the host's link until its next boot.
func (h *host) unplug(t testing.TB) {
	t.Helper()
	h.hub.run(t, "", "ip", "link", "delete", h.name)
}

// halt kills all of the host's processes, and waits until they are gone.
func (h *host) halt() {
	if h.init == nil {
		return
	}
	h.power.Close()
	_ = h.init.Wait() // fails only after a failed boot, which was already reported
	for _, s := range h.services {
		<-s.exited
	}
	h.init = nil
}

func (h *host) nsenter(args ...string) *exec.Cmd {
	cmd := exec.Command("nsenter", append([]string{"--target", fmt.Sprint(h.init.Process.Pid), "--net"}, args...)...)
	cmd.Env = h.env
	return cmd
}

// run runs a command in the host's network namespace only.
func (h *host) run(t testing.TB, stdin string, argv ...string) {
	t.Helper()
	cmd := h.nsenter(argv...)
	cmd.Stdin = strings.NewReader(stdin)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s on %s: %v\n%s\n%s", argv, h.name, err, stdin, out)
	}
}

// start runs PROGRAM agent with the configuration file PROGRAM.hcl.
func (h *host) start(t testing.TB, program string) {
	t.Helper()
	args := map[string][]string{
		"consul": {"-config-file=consul.hcl"},
		"nomad":  {"-config=nomad.hcl"},
		"gangd":  {"-config=gangd.hcl", "-record=record.jsonl", "-record-mib=16"},
	}[program]
	log, err := os.OpenFile(h.logFile(program), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	must(t, err)
	defer log.Close()
	cmd := h.nsenter(append([]string{"--pid", "--mount", "--uts", "--wd", program, "agent"}, args...)...)
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	must(t, cmd.Start())
	s := &service{cmd.Process.Pid, make(chan struct{})}
	h.services[program] = s
	go func() {
		_ = cmd.Wait() // the log has the reason
		close(s.exited)
	}()
}

func (h *host) logFile(program string) string {
	return filepath.Join(h.logDir, program+"-on-"+h.name+".log")
}

// stop signals a service, and waits for it to exit.
func (h *host) stop(t testing.TB, program string, signal syscall.Signal) {
	t.Helper()
	s := h.services[program]
	for _, p := range processes() {
		if p.parent == s.parent {
			must(t, syscall.Kill(p.pid, signal))
		}
	}
	select {
	case <-s.exited:
		delete(h.services, program)
	case <-time.After(waitTimeout):
		t.Fatalf("%s on %s still runs %s after the signal %q", program, h.name, waitTimeout, signal)
	}
}

// cut silently drops the packets between the host and its peers, in both directions. Each filter is an nftables
// expression that selects packets to drop. Without filters, all are dropped.
func (h *host) cut(t testing.TB, peers []*host, filters ...string) {
	t.Helper()
	var addresses []string
	for _, p := range peers {
		addresses = append(addresses, p.address())
	}
	if len(filters) == 0 {
		filters = []string{""}
	}
	var rules strings.Builder
	rules.WriteString("add table ip faults\n")
	for _, direction := range [][2]string{{"input", "saddr"}, {"output", "daddr"}} {
		fmt.Fprintf(&rules, "add chain ip faults %[1]s { type filter hook %[1]s priority 0; }\n", direction[0])
		for _, filter := range filters {
			fmt.Fprintf(&rules, "add rule ip faults %s ip %s { %s } %s drop\n", direction[0], direction[1], strings.Join(addresses, ", "), filter)
		}
	}
	h.run(t, rules.String(), "nft", "-f", "-")
}

// heal undoes every cut.
func (h *host) heal(t testing.TB) {
	t.Helper()
	h.run(t, "add table ip faults\ndelete table ip faults\n", "nft", "-f", "-")
}

// exceptGossip is the filter for all packets but Consul's gossip. Without gossip, a node would declare the server
// dead. The agents' Consul clients would believe that, which would add an outage at a random time.
var exceptGossip = fmt.Sprintf("th sport != %[1]d th dport != %[1]d", consulGossipPort)

// tcpPort returns the filters for the connections to a port.
func tcpPort(port int) []string {
	return []string{fmt.Sprint("tcp dport ", port), fmt.Sprint("tcp sport ", port)}
}

// forward returns a URL on the test's loopback that proxies to an HTTP server from inside the host, which must stay
// powered on. If the server is unreachable, the status is 503, as from a load balancer.
func (h *host) forward(t testing.TB, target func() string) string {
	namespace := fmt.Sprintf("/proc/%d/ns/net", h.init.Process.Pid)
	transport := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return dialIn(ctx, namespace, address)
	}}
	server := httptest.NewServer(&httputil.ReverseProxy{
		Transport: transport,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme = "http"
			r.Out.URL.Host = target()
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		},
	})
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
		transport.CloseIdleConnections() // a socket keeps its namespace alive
	})
	return server.URL
}

// dialIn connects to an IP address and port from another network namespace.
func dialIn(ctx context.Context, namespace, address string) (net.Conn, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	ownNamespace, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return nil, err
	}
	defer ownNamespace.Close()
	targetNamespace, err := os.Open(namespace)
	if err != nil {
		return nil, err
	}
	defer targetNamespace.Close()
	if err := unix.Setns(int(targetNamespace.Fd()), unix.CLONE_NEWNET); err != nil {
		return nil, err
	}
	defer func() {
		if err := unix.Setns(int(ownNamespace.Fd()), unix.CLONE_NEWNET); err != nil {
			panic(err) // other tests would run on this thread, in the wrong namespace
		}
	}()
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

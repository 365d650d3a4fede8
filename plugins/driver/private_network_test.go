package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

const privateNetwork = "private_network = true"

// useLoopback listens on, and connects to, an address that is already in use on the host.
func useLoopback() error {
	listener, err := net.Listen("tcp", os.Getenv("TAKEN"))
	if err != nil {
		return err
	}
	conn, err := net.Dial("tcp", os.Getenv("TAKEN"))
	if err != nil {
		return err
	}
	return errors.Join(conn.Close(), listener.Close())
}

// rerunAsNobody runs the current test in a process without privileges. wrapper precedes its command.
func rerunAsNobody(t *testing.T, wrapper ...string) {
	t.Helper()
	self, err := os.Open("/proc/self/exe") // other users cannot enter the binary's directory
	if err != nil {
		t.Fatal(err)
	}
	defer self.Close()
	const script = `d=$(mktemp -d) && trap 'rm -r $d' EXIT && cat >$d/test && chmod +x $d/test && HOME=$d "$@" $d/test -test.run "^$0\$"`
	cmd := exec.Command("/bin/sh", append([]string{"-c", script, t.Name()}, wrapper...)...)
	cmd.Dir = "/"
	cmd.Stdin = self
	cmd.Env = []string{"PATH=/usr/bin:/bin"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("as nobody: %v\n%s", err, out)
	}
}

func TestPrivateNetwork_IsSharedOnlyByTheLane(t *testing.T) {
	l := newLab(t, `advertise_addr = "127.0.0.9"`)
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	l.must(err)
	defer taken.Close()
	c := l.task("serve", privateNetwork)
	c.Env["TAKEN"] = taken.Addr().String()
	c.Env["NCCL_SOCKET_IFNAME"] = "eth0"
	c.Env["GLOO_SOCKET_IFNAME"] = "eth0"
	l.startGang(c, "wait")

	host, _ := os.Readlink("/proc/self/ns/net")
	ofCommand := strings.TrimSpace(l.execInLane(c, "readlink /proc/self/ns/net"))
	for _, pid := range l.pids(c.ID) {
		if own, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", pid)); err != nil || own == host || own != ofCommand {
			t.Errorf("a rank is in %s, an exec command in %s, and the host in %s: %v", own, ofCommand, host, err)
		}
	}
	self, _ := os.Executable()
	got := l.execInLane(c, self+" runner loopback 2>&1 && echo $GANGD_PRIVATE_NETWORK $NCCL_SOCKET_IFNAME $GLOO_SOCKET_IFNAME $(id -u)")
	if want := fmt.Sprint("1 lo lo ", os.Geteuid()); strings.TrimSpace(got) != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if address := l.findReport(isAdmit).GetAdmit().GetAddress(); address != "127.0.0.1" {
		t.Errorf("the member's address is %s", address)
	}
	if os.Geteuid() == 0 {
		rerunAsNobody(t)
	} else if caps := l.execInLane(c, "grep CapPrm /proc/self/status"); !strings.Contains(caps, "0000000000000000") {
		t.Errorf("the ranks have capabilities: %s", caps)
	}
}

func TestPrivateNetwork_FailsClosed(t *testing.T) {
	if os.Geteuid() == 0 {
		rerunAsNobody(t, "unshare", "--user") // a user without a mapping cannot create user namespaces
		return
	}
	l := newLab(t)
	_, err := l.driver.StartTask(t.Context(), l.task("serve", privateNetwork))
	if !errors.Is(err, syscall.EPERM) || !strings.Contains(err.Error(), "user namespaces") {
		t.Errorf("StartTask: %v", err)
	}
}

func TestPrivateNetwork_RefusesAGangAcceptedWithSeveralMembers(t *testing.T) {
	l := newLab(t)
	l.runFor(l.task("serve", privateNetwork), &linkpb.Run{Gang: "sea-1", Attempt: 1, World: 4, Peers: make([]string, 4), BlobUrl: "file://" + l.blobDir})
	e := l.awaitReport("an error", func(r *linkpb.KeeperReport) bool { return r.GetError() != nil }).GetError()
	if e.Retryable || !strings.Contains(e.Message, "private_network") {
		t.Errorf("got error report %v, want a permanent error that names private_network", e)
	}
}

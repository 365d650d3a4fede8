package socktable

import (
	"fmt"
	"net"
	"os/exec"
	"syscall"
	"testing"
)

// connectAs connects from a shell that runs as uid. It returns the server's end of the connection, and a function
// that stops the shell.
func connectAs(t *testing.T, uid uint32) (net.Conn, func()) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	shell := exec.Command("bash", "-c", fmt.Sprintf("read -r </dev/tcp/127.0.0.1/%d", listener.Addr().(*net.TCPAddr).Port))
	shell.Dir = "/"
	shell.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
	if err := shell.Start(); err != nil {
		t.Fatalf("this test needs root: %v", err)
	}
	end := func() {
		_ = shell.Process.Kill()
		_ = shell.Wait()
	}
	t.Cleanup(end)
	conn, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn, end
}

func TestPeerUID_ReturnsTheConnectingUser(t *testing.T) {
	for _, want := range []uint32{0, 65533} {
		conn, _ := connectAs(t, want)
		if got, err := PeerUID(conn); err != nil || got != int(want) {
			t.Errorf("got %d, %v; want %d", got, err, want)
		}
	}
}

func TestPeerUID_FailsOnceThePeerHasExited(t *testing.T) {
	conn, end := connectAs(t, 65533)
	end()
	if got, err := PeerUID(conn); err == nil {
		t.Errorf("PeerUID = %d, want an error", got)
	}
}

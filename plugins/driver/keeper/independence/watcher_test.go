package independence

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/gangd/gangd/internal/socktable"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
)

func listen(t *testing.T) (net.Listener, uint16) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	return listener, uint16(listener.Addr().(*net.TCPAddr).Port)
}

func accept(t *testing.T, listener net.Listener) net.Conn {
	conn, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// dial starts a process that stays connected to a port until the other end closes.
func dial(t *testing.T, port uint16) *exec.Cmd {
	client := exec.CommandContext(t.Context(), "bash", "-c", fmt.Sprintf("read -r </dev/tcp/127.0.0.1/%d", port))
	if err := client.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Wait() })
	return client
}

func sawConnection(masterPort uint16, lane ...int) bool {
	w := &watcher{processes: func() []int { return lane }, evidence: newEvidence(masterPort)}
	return w.sample()
}

func TestWatcher_CountsOnlyConnectionsIntoTheLane(t *testing.T) {
	const unusedPort = 1
	listener, port := listen(t)
	client := dial(t, port).Process.Pid
	server := os.Getpid()
	accept(t, listener)
	if !sawConnection(unusedPort, server) {
		t.Error("missed a connection from another member")
	}
	if sawConnection(unusedPort, server, client) {
		t.Error("counted a connection within the lane")
	}
	if sawConnection(unusedPort, client) {
		t.Error("counted a download")
	}
}

func TestWatcher_FindsAClosedConnectionToTheMasterPort(t *testing.T) {
	listener, port := listen(t)
	client := dial(t, port)
	accept(t, listener).Close()
	_ = client.Wait() // read fails at the end of its input
	listener.Close()
	if !sawConnection(port) {
		t.Error("missed the connection")
	}
}

func TestFingerprints_DifferOnlyWhereFilesDo(t *testing.T) {
	of := func(weight byte) map[string]uint32 {
		base := t.TempDir()
		model := make([]byte, 1<<20)
		for i := len(model) / 2; i < len(model); i++ {
			model[i] = weight
		}
		for name, content := range map[string][]byte{"model.pt": model, "config.json": []byte("{}")} {
			if err := os.WriteFile(filepath.Join(base, name), content, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		byName := make(map[string]uint32)
		for _, f := range fingerprints([]taskdir.OutputDir{{Base: base, Name: "."}}) {
			byName[f.Name] = f.Fingerprint
		}
		return byName
	}
	a := of(1)
	b := of(2)
	if len(a) != 2 || a["config.json"] != b["config.json"] || a["model.pt"] == b["model.pt"] {
		t.Errorf("got %v and %v", a, b)
	}
}

func TestEvidence_IgnoresTheConnectionOfAnExitingWorker(t *testing.T) {
	server := netip.MustParseAddrPort("127.0.0.1:2000")
	worker := netip.MustParseAddrPort("127.0.0.1:3000")
	sockets := []socktable.Socket{
		{Inode: 1, Local: server, Listening: true},
		{Inode: 2, Local: server, Remote: worker, Established: true},
		{Inode: 3, Local: worker, Remote: server, Established: true},
	}
	e := newEvidence(1000)
	for _, listed := range []map[uint32]bool{{1: true, 2: true, 3: true}, {1: true, 2: true}, {1: true, 2: true}} {
		if e.showsConnection(sockets, listed) {
			t.Errorf("with the sockets %v, a connection within the lane counts as one from another member", listed)
		}
	}
}

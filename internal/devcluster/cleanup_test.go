package devcluster

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

const stubName = "stub"

// newStubAgent returns a cluster directory in which a shell script stands in for Nomad, and an agent that runs it.
func newStubAgent(t *testing.T, script string) (*workdir, agent) {
	dir, err := newWorkdir(Ports{}, nil)
	must(t, err)
	t.Cleanup(func() {
		_ = dir.remove(false) // this fails if the test has already removed it
		os.RemoveAll(dir.path)
	})
	writeProgram(t, filepath.Join(dir.binDir(), "nomad"), script)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	must(t, listener.Close())
	return dir, agent{name: stubName, kind: "nomad", address: listener.Addr().String(), config: "unused"}
}

// startStub starts an agent that only sleeps, serves its readiness check, and returns its process ID.
func startStub(t *testing.T) (*workdir, int) {
	dir, stub := newStubAgent(t, "echo last words; exec sleep 600")
	started := make(chan error, 1)
	go func() { started <- dir.startAgent(t.Context(), stub) }()
	// agent.sh refuses an address that is in use before the agent runs.
	for log := []byte(nil); !strings.Contains(string(log), "last words"); {
		select {
		case err := <-started:
			t.Fatalf("the stub did not start: %v", err)
		case <-time.After(10 * time.Millisecond):
			log, _ = os.ReadFile(filepath.Join(dir.path, "logs", stubName+".log"))
		}
	}
	server := http.Server{Addr: stub.address, Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
	go server.ListenAndServe()
	defer server.Close()
	must(t, <-started)
	pid, err := strconv.Atoi(output(t, dir.script(t.Context(), "agent.sh", "pid", stubName)))
	must(t, err)
	return dir, pid
}

func TestFailedAgent_LeavesOnlyItsLog(t *testing.T) {
	t.Setenv("NOMAD_REGION", "other")
	t.Setenv("VAULT_TOKEN", "secret")
	dir, stub := newStubAgent(t, `echo "inherited=$NOMAD_REGION$VAULT_TOKEN$AGENT_CONFIG, last=$3."; exit 3`)
	stub.arguments = []string{"a b"}
	requireMentions(t, dir.startAgent(t.Context(), stub), "stub exited", "inherited=, last=a b.")
	must(t, dir.remove(true))
	left, err := os.ReadDir(dir.path)
	if err != nil || len(left) != 1 {
		t.Errorf("the directory still has %v (%v), want only logs", left, err)
	}
	_, err = os.Stat(filepath.Join(dir.path, "logs/stub.log"))
	must(t, err)
}

func TestWatch_ReportsOnlyUnexpectedExits(t *testing.T) {
	dir, pid := startStub(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	// A second agent, which the watcher checks first, is killed through agent.sh.
	other, _ := startStub(t)
	must(t, os.Symlink(filepath.Join(other.path, stubName), filepath.Join(dir.path, "earlier")))
	output(t, dir.script(ctx, "agent.sh", "kill", "earlier"))

	must(t, syscall.Kill(pid, syscall.SIGKILL))
	requireMentions(t, dir.watch(ctx), "stub exited", "last words")
}

func TestCluster_IsRemovedWhenItsOwnerDies(t *testing.T) {
	dir, pid := startStub(t)
	must(t, dir.cleanerStdin.Close()) // as the kernel does after SIGKILL
	must(t, dir.cleaner.Wait())
	if _, err := os.Stat(dir.path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("%s remains: %v", dir.path, err)
	}
	if program, err := os.Readlink("/proc/" + strconv.Itoa(pid) + "/exe"); err == nil {
		t.Errorf("the agent still runs %s", program)
	}
}

func TestWorkdir_ReplacesUnusableTempDir(t *testing.T) {
	for _, parent := range []string{"/tmp/" + strings.Repeat("long", 20), `/tmp/my "files"`, "relative"} {
		t.Setenv("TMPDIR", parent)
		dir, err := newWorkdir(Ports{}, nil)
		must(t, err)
		must(t, dir.remove(false))
		if filepath.Dir(dir.path) != "/tmp" {
			t.Errorf("with TMPDIR=%s, the directory is %s, want one in /tmp", parent, dir.path)
		}
	}
}

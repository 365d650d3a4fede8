// Package consultest runs real Consul servers for tests, which can kill them and restart them with their data.
package consultest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/hashicorp/consul/sdk/freeport"
)

// startTimeout is how long a server may take to become ready.
const startTimeout = 30 * time.Second

// Server is a single-server Consul cluster on loopback.
type Server struct {
	// Addr is the host:port of the HTTP API. It stays the same across restarts.
	Addr string

	binary, dir     string
	managementToken string // the initial management token; empty if ACLs are disabled
	hcl             []string
	ports           []int
	process         *os.Process
	exited          chan struct{}
	log             output
}

// output collects the server's output since its last start.
type output struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.String()
}

// Start starts a server. binDir is the directory in which `make tools` installed consul, and GANGD_BIN_DIR overrides
// it. hcl is added to the server's configuration.
func Start(binDir string, hcl ...string) (*Server, error) { return start(binDir, "", hcl...) }

// StartSecured starts a server whose ACLs deny by default. managementToken is the initial management token, a UUID.
func StartSecured(binDir, managementToken string) (*Server, error) {
	return start(binDir, managementToken)
}

func start(binDir, managementToken string, hcl ...string) (*Server, error) {
	if dir := os.Getenv("GANGD_BIN_DIR"); dir != "" {
		binDir = dir
	}
	binary, err := filepath.Abs(filepath.Join(binDir, "consul"))
	if err == nil {
		_, err = os.Stat(binary)
	}
	if err != nil {
		return nil, fmt.Errorf("these tests need a real consul: run `make tools`, or set GANGD_BIN_DIR: %w", err)
	}
	dir, err := os.MkdirTemp("", "gangd-consul")
	if err != nil {
		return nil, err
	}
	s := &Server{binary: binary, dir: dir, managementToken: managementToken, hcl: hcl}
	// These ports are outside the ephemeral range, so no outgoing connection takes one while the server is down.
	s.ports, err = freeport.Take(4)
	if err == nil {
		s.Addr = fmt.Sprintf("127.0.0.1:%d", s.ports[0])
		err = s.Restart()
	}
	if err != nil {
		s.Remove()
		return nil, err
	}
	return s, nil
}

// Restart starts a server that was killed.
func (s *Server) Restart() error {
	s.log = output{}
	cmd := exec.Command(s.binary, "agent", "-server", "-bootstrap", "-node=test", "-data-dir="+s.dir,
		"-bind=127.0.0.1", "-client=127.0.0.1", "-dns-port=-1", "-grpc-port=-1", "-grpc-tls-port=-1",
		fmt.Sprintf("-http-port=%d", s.ports[0]), fmt.Sprintf("-serf-lan-port=%d", s.ports[1]),
		fmt.Sprintf("-serf-wan-port=%d", s.ports[2]), fmt.Sprintf("-server-port=%d", s.ports[3]),
		"-hcl=performance { raft_multiplier = 1 } limits { http_max_conns_per_client = 4000 } raft_boltdb { NoFreelistSync = true }",
		"-hcl=disable_update_check = true")
	for _, hcl := range s.hcl {
		cmd.Args = append(cmd.Args, "-hcl="+hcl)
	}
	if s.managementToken != "" {
		cmd.Args = append(cmd.Args, fmt.Sprintf(`-hcl=acl { enabled = true default_policy = "deny" tokens { initial_management = %[1]q agent = %[1]q } }`, s.managementToken))
	}
	cmd.Stdout = &s.log
	cmd.Stderr = &s.log
	if err := cmd.Start(); err != nil {
		return err
	}
	exited := make(chan struct{})
	go func() {
		_ = cmd.Wait() // the error is expected, because the server always ends by being killed
		close(exited)
	}()
	s.process = cmd.Process
	s.exited = exited
	if err := s.awaitReady(); err != nil {
		return fmt.Errorf("start Consul: %w\n%s", err, s.log.String())
	}
	return nil
}

// awaitReady waits until the agent itself is a node in the catalog.
func (s *Server) awaitReady() error {
	client, err := api.NewClient(&api.Config{Address: s.Addr, Token: s.managementToken})
	if err != nil {
		return err
	}
	for deadline := time.After(startTimeout); ; {
		checks, _, err := client.Health().Node("test", nil)
		if err == nil && checks.AggregatedStatus() == api.HealthPassing && len(checks) > 0 {
			return nil
		}
		select {
		case <-s.exited:
			return errors.New("it exited")
		case <-deadline:
			return fmt.Errorf("it is not ready after %s: %v", startTimeout, err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// Kill kills the server, and keeps its data directory.
func (s *Server) Kill() {
	if s.process == nil {
		return
	}
	_ = s.process.Kill() // it may have exited already
	<-s.exited
}

// Suspend stops the server until Resume. It waits for every thread to stop, because a busy
// machine can let the server commit a transaction after the signal was sent.
func (s *Server) Suspend() error {
	if err := s.process.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	for {
		if _, err := syscall.Wait4(s.process.Pid, nil, syscall.WUNTRACED, nil); !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
}

// Resume continues a suspended server.
func (s *Server) Resume() error { return s.process.Signal(syscall.SIGCONT) }

// Log returns the output of the server since its last start.
func (s *Server) Log() string { return s.log.String() }

// Pid returns the server's process ID.
func (s *Server) Pid() int { return s.process.Pid }

// Remove kills the server and deletes its data directory.
func (s *Server) Remove() {
	s.Kill()
	_ = os.RemoveAll(s.dir) // best effort: it is in the temporary directory
	freeport.Return(s.ports)
	s.ports = nil
}

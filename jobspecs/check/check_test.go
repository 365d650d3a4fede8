// Package check tests check.py. The test acts as the keeper, and testdata/faulty.py injects the faults. The tests
// that need PyTorch have the build tag "full".
package check

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/node/gpu"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/jobspecs/pythontest"
)

const (
	nodeName    = "node-7"
	secretValue = "hf_0123456789abcdef"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func simulatedGPUs(count int) (uuids []string) {
	library := must(gpu.Open(gpu.Config{NVML: gpu.NVMLMockDGXH100, Mock: gpu.Mock{Node: nodeName}}))
	defer library.Close()
	for _, g := range must(library.GPUs())[8-count:] {
		uuids = append(uuids, g.UUID)
	}
	return uuids
}

// lane is the keeper's end of the connection to a running check.py.
type lane struct {
	dir  string
	conn *runner.Conn
	runs int
}

// openLane starts check.py and accepts its connection. The command's last word is a script in testdata, which wraps check.py.
func openLane(t *testing.T, gpus []string, command ...string) *lane {
	pythontest.DependOn(t, "check.py", "testdata")
	l := &lane{dir: t.TempDir()}
	socket := filepath.Join(l.dir, "rank.sock")
	listener := must(runner.Listen(socket))
	defer listener.Close()
	cmd := exec.CommandContext(t.Context(), command[0], append(command[1:], l.dir, "check.py")...)
	cmd.Env = append(os.Environ(), runner.EnvSocket+"="+socket, "CHECK_NODE="+nodeName, "NVIDIA_VISIBLE_DEVICES="+strings.Join(gpus, ","), "CUDA_VISIBLE_DEVICES=")
	cmd.Env = append(cmd.Env, "LOCAL_RANK=0") // the keeper sets it for processes = "node"
	cmd.Env = append(cmd.Env, "HF_TOKEN="+secretValue)
	cmd.Stderr = t.Output()
	cmd.WaitDelay = time.Second
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var err error
	l.conn, _, err = listener.Accept(ctx)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.conn.Close() })
	return l
}

// order returns the order for the next attempt, which runs the named test on one node.
func (l *lane) order(test string) runner.Order {
	l.runs++
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	defer listener.Close()
	return runner.Order{
		Attempt: runner.Attempt{Gang: "check", Number: l.runs}, World: 1, Peers: []string{"127.0.0.1"},
		Env:    map[string]string{"MASTER_ADDR": "127.0.0.1", "MASTER_PORT": strconv.Itoa(listener.Addr().(*net.TCPAddr).Port)},
		Params: json.RawMessage(fmt.Sprintf(`{"test":%q}`, test)), OutputDir: l.dir, CheckpointDir: l.dir,
	}
}

// run executes the order, and cancels it at the stage cancelAt, if that is set. It returns "ok" or the error's text,
// and the last checkpoint. It orders one checkpoint after another, as gangd does.
func (l *lane) run(t *testing.T, order runner.Order, cancelAt string) (ending string, saved runner.Checkpoint) {
	send := func(m runner.Message) {
		if err := l.conn.Send(m); err != nil {
			t.Fatal(err)
		}
	}
	send(order)
	for {
		switch m := must(l.conn.Receive()).(type) {
		case runner.Stage:
			if m.Stage == cancelAt {
				send(runner.Cancel{Attempt: order.Attempt})
			}
		case runner.Step:
			if m.I == 1 {
				send(runner.CheckpointOrder{Attempt: order.Attempt, AtStep: 1}) // this order arrives after its step has passed
			}
		case runner.Checkpoint:
			saved = m
			send(runner.CheckpointOrder{Attempt: order.Attempt, AtStep: m.I + 3})
		case runner.Result:
			return "ok", saved
		case runner.Failure:
			if m.Retryable || strings.Contains(m.Message, "\n") {
				t.Errorf("the failure %+v is retryable or has several lines, want neither", m)
			}
			return m.Error.Error(), saved
		}
	}
}

// expectEnding runs the order with the given faults, and checks that the run's ending starts with want. Each fault is
// the name of a file that the script in testdata looks for.
func (l *lane) expectEnding(t *testing.T, order runner.Order, want string, faults ...string) runner.Checkpoint {
	t.Helper()
	for _, fault := range faults {
		must(os.Create(filepath.Join(l.dir, fault))).Close()
		defer os.Remove(filepath.Join(l.dir, fault))
	}
	got, saved := l.run(t, order, "")
	if !strings.HasPrefix(got, want) {
		t.Errorf("%s with faults %v ended with %q, want %q", order.Params, faults, got, want)
	}
	return saved
}

func TestProgram_WithoutTorch(t *testing.T) {
	t.Parallel()
	l := openLane(t, simulatedGPUs(1), pythontest.Interpreter(t, "pytest"), "-S", "-E", "testdata/faulty.py")
	l.expectEnding(t, l.order("node"), "check_torch: ")
}

// A broken installation raises errors other than ImportError, and their messages may quote secrets from the environment.
func TestProgram_WithBrokenTorch(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	source := "import os\nraise ValueError('libcublas.so not found with ' + os.environ['HF_TOKEN'])\n"
	if err := os.WriteFile(filepath.Join(dir, "torch.py"), []byte(source), 0o644); err != nil {
		t.Fatal(err)
	}
	l := openLane(t, simulatedGPUs(1), "env", "PYTHONPATH="+dir, pythontest.Interpreter(t, "pytest"), "-S", "testdata/faulty.py")
	got, _ := l.run(t, l.order("node"), "")
	if !strings.HasPrefix(got, "check_torch: ") || !strings.Contains(got, "libcublas.so not found") || strings.Contains(got, secretValue) {
		t.Error(got)
	}
}

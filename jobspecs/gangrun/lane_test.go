package gangrun

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/jobspecs/pythontest"
)

const (
	// waitTimeout limits every wait for the runner. Importing real torch takes seconds.
	waitTimeout = time.Minute

	steps = 6
)

// torchEnv names the Python environment that provides the runner's tensors.
type torchEnv string

// fakeTorch is the environment without PyTorch, which uses the fake in testdata/torchless.
const fakeTorch torchEnv = "pytest"

// renderCommand returns the command of a Wan runner that uses gangrun's public API, with a fake diffusers.
func renderCommand(t *testing.T, torch torchEnv, args ...string) *exec.Cmd {
	t.Helper()
	return scriptCommand(t, torch, "testdata/released_render.py", args...)
}

// scriptCommand returns the command that runs a Python script with gangrun and the fakes in testdata on its path.
func scriptCommand(t *testing.T, torch torchEnv, name string, args ...string) *exec.Cmd {
	t.Helper()
	project, err := filepath.Abs(".")
	if err != nil {
		t.Fatal(err)
	}
	fakesDir := filepath.Join(project, "testdata")
	path := []string{filepath.Join(project, "src"), fakesDir}
	if torch == fakeTorch {
		path = append(path, filepath.Join(fakesDir, "torchless"))
	}
	if inheritedPath := os.Getenv("PYTHONPATH"); inheritedPath != "" {
		path = append(path, inheritedPath)
	}
	pythontest.DependOn(t, ".")
	interpreter := pythontest.Interpreter(t, string(torch))
	cmd := exec.CommandContext(t.Context(), interpreter, append([]string{name}, args...)...)
	cmd.Env = append(os.Environ(), "PYTHONPATH="+strings.Join(path, ":"), "PYTHONDONTWRITEBYTECODE=1", "WAN_MODEL=wan@1")
	return cmd
}

// lane is a runner's process, and the keeper's end of its socket.
type lane struct {
	t      *testing.T
	dir    string
	conn   *runner.Conn
	stderr chan string // the lines of the process's standard error
	exit   chan error
}

// openLane starts the Wan runner in a lane, and waits until its weights are loaded.
func openLane(t *testing.T, torch torchEnv) *lane {
	t.Helper()
	l := connect(t, renderCommand(t, torch))
	receiveUntil[runner.Ready](l)
	return l
}

// connect starts a runner and waits for its hello.
func connect(t *testing.T, cmd *exec.Cmd) *lane {
	t.Helper()
	l := &lane{t: t, dir: t.TempDir(), stderr: make(chan string, 1<<16), exit: make(chan error, 1)}
	socket := filepath.Join(l.dir, "rank.sock")
	listener, err := runner.Listen(socket)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	l.start(cmd, socket)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	var hello runner.Hello
	l.conn, hello, err = listener.Accept(ctx)
	if err != nil {
		t.Fatal(err, l.log())
	}
	t.Cleanup(func() { l.conn.Close() })
	if hello.PID != cmd.Process.Pid || (hello.ModelDigest == "") != hello.Parking {
		t.Errorf("process %d sent the hello %+v, want its PID and either a model digest or parking", cmd.Process.Pid, hello)
	}
	return l
}

// start starts the process, and kills it when the test ends.
func (l *lane) start(cmd *exec.Cmd, socket string) {
	l.t.Helper()
	cmd.Env = append(cmd.Env, runner.EnvSocket+"="+socket)
	stderr, err := cmd.StderrPipe()
	if err != nil {
		l.t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		l.t.Fatal(err)
	}
	go func() {
		for lines := bufio.NewScanner(stderr); lines.Scan(); {
			l.stderr <- lines.Text()
		}
		close(l.stderr)
		l.exit <- cmd.Wait()
	}()
	l.t.Cleanup(func() { cmd.Process.Kill() })
}

// log returns the process's error output since the last call.
func (l *lane) log() string {
	var lines []string
	for {
		select {
		case line, open := <-l.stderr:
			if !open {
				return strings.Join(lines, "\n")
			}
			lines = append(lines, line)
		default:
			return strings.Join(lines, "\n")
		}
	}
}

// awaitLog waits until the process logs a line that contains the text.
func (l *lane) awaitLog(text string) {
	l.t.Helper()
	timeout := time.After(waitTimeout)
	for {
		select {
		case line, open := <-l.stderr:
			if !open {
				l.t.Fatalf("the runner exited without logging %q", text)
			}
			if strings.Contains(line, text) {
				return
			}
		case <-timeout:
			l.t.Fatalf("timed out waiting for the runner to log %q", text)
		}
	}
}

// awaitExit waits for the process to exit, and returns its exit code.
func (l *lane) awaitExit() int {
	l.t.Helper()
	select {
	case err := <-l.exit:
		if exit := new(exec.ExitError); errors.As(err, &exit) {
			return exit.ExitCode()
		}
		if err != nil {
			l.t.Fatal(err)
		}
		return 0
	case <-time.After(waitTimeout):
		l.t.Fatal("timed out waiting for the runner to exit")
		return 0
	}
}

func (l *lane) send(m runner.Message) {
	l.t.Helper()
	if err := l.conn.Send(m); err != nil {
		l.t.Fatal(err, l.log())
	}
}

func (l *lane) receive() runner.Message {
	l.t.Helper()
	if err := l.conn.SetReceiveDeadline(time.Now().Add(waitTimeout)); err != nil {
		l.t.Fatal(err)
	}
	m, err := l.conn.Receive()
	if err != nil {
		l.t.Fatal(err, l.log())
	}
	return m
}

// receiveUntil receives messages until one has type M. It also returns the messages before that one.
func receiveUntil[M runner.Message](l *lane) (M, []runner.Message) {
	l.t.Helper()
	var before []runner.Message
	for {
		m := l.receive()
		if wanted, ok := m.(M); ok {
			return wanted, before
		}
		switch m.(type) {
		case runner.Result, runner.Failure:
			l.t.Fatalf("got %+v while waiting for a %T\n%s", m, *new(M), l.log())
		}
		before = append(before, m)
	}
}

// newOrder returns an order for a short render on one rank. The caller may change it before sending it.
func (l *lane) newOrder(attempt int) runner.Order {
	return runner.Order{
		Attempt: runner.Attempt{Gang: "sea", Number: attempt}, World: 1, Peers: []string{"node1"},
		Env:       map[string]string{"RANK": "0", "WORLD_SIZE": "1"},
		Params:    params("a cat"),
		OutputDir: filepath.Join(l.dir, "output"), CheckpointDir: filepath.Join(l.dir, "checkpoints"),
	}
}

func params(prompt string) json.RawMessage {
	return fmt.Appendf(nil, `{"prompt": %q, "num_inference_steps": %d, "num_frames": 8}`, prompt, steps)
}

// asRank returns the order for another rank and world size.
func asRank(order runner.Order, rank, world int) runner.Order {
	order.Rank = rank
	order.World = world
	order.Peers = make([]string, world)
	return order
}

// outcome is the result of a run.
type outcome struct {
	video string            // rank 0's output
	crcs  [steps + 1]uint32 // indexed by step; 0 for a step that did not run
}

// render executes an order that must succeed.
func (l *lane) render(order runner.Order) outcome {
	l.t.Helper()
	if err := os.MkdirAll(order.OutputDir, 0o755); err != nil {
		l.t.Fatal(err)
	}
	l.send(order)
	return l.awaitOutcome()
}

// awaitOutcome waits for the current run to succeed, and returns its outcome.
func (l *lane) awaitOutcome() outcome {
	l.t.Helper()
	result, before := receiveUntil[runner.Result](l)
	var o outcome
	for _, m := range before {
		if s, ok := m.(runner.Step); ok {
			o.crcs[s.I] = s.CRC
		}
	}
	if result.Path != "" {
		data, err := os.ReadFile(result.Path)
		if err != nil {
			l.t.Fatal(err)
		}
		if err := os.Remove(result.Path); err != nil {
			l.t.Fatal(err)
		}
		o.video = string(data)
	}
	return o
}

// awaitFailure waits for a run to fail, and returns the runner's report.
func (l *lane) awaitFailure() runner.Failure {
	l.t.Helper()
	for {
		switch m := l.receive().(type) {
		case runner.Failure:
			return m
		case runner.Result:
			l.t.Fatalf("the run succeeded with %+v, want a failure", m)
		}
	}
}

// startWithCheckpoint starts a run whose checkpoint order arrives before its first step. To ensure that, it queues
// both messages behind another run that sleeps, and then cancels that run. If hold is set, the run pauses after the
// checkpoint.
func (l *lane) startWithCheckpoint(order runner.Order, step int, hold bool) {
	l.t.Helper()
	if err := os.MkdirAll(order.OutputDir, 0o755); err != nil {
		l.t.Fatal(err)
	}
	sleeper := l.newOrder(order.Number)
	sleeper.Gang = "sleeper"
	sleeper.Params = params("sleep in step 1")
	l.send(sleeper)
	l.awaitLog("asleep")
	l.send(order)
	l.send(runner.CheckpointOrder{Attempt: order.Attempt, AtStep: step, Hold: hold})
	l.send(runner.Cancel{Attempt: sleeper.Attempt})
	if f := l.awaitFailure(); f.Attempt != sleeper.Attempt {
		l.t.Fatalf("got %+v, want the cancellation of the sleeping run", f)
	}
}

// collectShards runs the order, pauses it at each step for a checkpoint, and returns the shards indexed by step.
func (l *lane) collectShards(order runner.Order) (shards [steps + 1]runner.Shard) {
	l.t.Helper()
	l.startWithCheckpoint(order, 1, true)
	for i := 1; i <= steps; i++ {
		if i > 1 {
			l.send(runner.CheckpointOrder{Attempt: order.Attempt, AtStep: i, Hold: i < steps})
		}
		c, _ := receiveUntil[runner.Checkpoint](l)
		if c.I != i || c.Path == "" {
			l.t.Fatalf("ordered a checkpoint of step %d, got %+v\n%s", i, c, l.log())
		}
		shards[i] = runner.Shard{Rank: order.Rank, Path: c.Path, SHA256: c.SHA256, Bytes: c.Bytes}
	}
	return shards
}

func discard(r io.Reader) { _, _ = io.Copy(io.Discard, r) }

// shardOf writes a file, and returns a shard with its correct size and checksum.
func shardOf(t *testing.T, path string, content []byte) runner.Shard {
	t.Helper()
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(content)
	return runner.Shard{Path: path, SHA256: hex.EncodeToString(sum[:]), Bytes: int64(len(content))}
}

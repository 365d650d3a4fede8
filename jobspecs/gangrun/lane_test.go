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

// torch names the Python environment that provides the runner's tensors.
type torch string

// imitated uses the fake torch in testdata/torchless.
const imitated torch = "pytest"

// render returns the command of a Wan runner that uses gangrun's public API, with a fake diffusers.
func render(t *testing.T, torch torch, args ...string) *exec.Cmd {
	t.Helper()
	return script(t, torch, "testdata/released_render.py", args...)
}

func script(t *testing.T, torch torch, name string, args ...string) *exec.Cmd {
	t.Helper()
	project, err := filepath.Abs(".")
	if err != nil {
		t.Fatal(err)
	}
	imitations := filepath.Join(project, "testdata")
	path := []string{filepath.Join(project, "src"), imitations}
	if torch == imitated {
		path = append(path, filepath.Join(imitations, "torchless"))
	}
	if more := os.Getenv("PYTHONPATH"); more != "" {
		path = append(path, more)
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
	stderr chan string // lines of its standard error
	exit   chan error
}

// openLane starts the Wan runner in a lane, and waits until its weights are loaded.
func openLane(t *testing.T, torch torch) *lane {
	t.Helper()
	l := connect(t, render(t, torch))
	until[runner.Ready](l)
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
		t.Errorf("process %d says hello with %+v", cmd.Process.Pid, hello)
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

// await waits until the process logs a line that contains the text.
func (l *lane) await(text string) {
	l.t.Helper()
	timeout := time.After(waitTimeout)
	for {
		select {
		case line, open := <-l.stderr:
			if !open {
				l.t.Fatalf("the runner ended without saying %q", text)
			}
			if strings.Contains(line, text) {
				return
			}
		case <-timeout:
			l.t.Fatalf("the runner does not say %q", text)
		}
	}
}

// end waits for the process to exit, and returns its exit code.
func (l *lane) end() int {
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
		l.t.Fatal("the runner does not end")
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

// until receives messages until one has type M. It also returns the messages before that one.
func until[M runner.Message](l *lane) (M, []runner.Message) {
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

// order returns an order for a short render on one rank. The caller may change it before sending it.
func (l *lane) order(attempt int) runner.Order {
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
	crcs  [steps + 1]uint32 // of each step that ran
}

// render executes an order that must succeed.
func (l *lane) render(order runner.Order) outcome {
	l.t.Helper()
	if err := os.MkdirAll(order.OutputDir, 0o755); err != nil {
		l.t.Fatal(err)
	}
	l.send(order)
	return l.finish()
}

func (l *lane) finish() outcome {
	l.t.Helper()
	result, before := until[runner.Result](l)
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

// failure waits for a run to fail, and returns the runner's report.
func (l *lane) failure() runner.Failure {
	l.t.Helper()
	for {
		switch m := l.receive().(type) {
		case runner.Failure:
			return m
		case runner.Result:
			l.t.Fatalf("the run succeeded: %+v", m)
		}
	}
}

// startWithCheckpoint starts a run that already has a checkpoint order. It queues both messages behind another run
// that sleeps, and then cancels that run.
func (l *lane) startWithCheckpoint(order runner.Order, step int, hold bool) {
	l.t.Helper()
	if err := os.MkdirAll(order.OutputDir, 0o755); err != nil {
		l.t.Fatal(err)
	}
	sleeper := l.order(order.Number)
	sleeper.Gang = "sleeper"
	sleeper.Params = params("sleep in step 1")
	l.send(sleeper)
	l.await("asleep")
	l.send(order)
	l.send(runner.CheckpointOrder{Attempt: order.Attempt, AtStep: step, Hold: hold})
	l.send(runner.Cancel{Attempt: sleeper.Attempt})
	if f := l.failure(); f.Attempt != sleeper.Attempt {
		l.t.Fatalf("cancelled the run that sleeps, got %+v", f)
	}
}

// shards makes the rank hold at each step, and collects its checkpoints.
func (l *lane) shards(order runner.Order) (shards [steps + 1]runner.Shard) {
	l.t.Helper()
	l.startWithCheckpoint(order, 1, true)
	for i := 1; i <= steps; i++ {
		if i > 1 {
			l.send(runner.CheckpointOrder{Attempt: order.Attempt, AtStep: i, Hold: i < steps})
		}
		c, _ := until[runner.Checkpoint](l)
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

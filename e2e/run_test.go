package e2e

import (
	"bufio"
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/fstest"
	"time"

	"github.com/creack/pty"

	"github.com/gangd/gangd/internal/gang"
)

// engineer is a user who runs `gangd run` in a project's directory.
type engineer struct {
	*testCluster
	t       *testing.T
	project string
}

func newEngineer(t *testing.T, c *testCluster, files fstest.MapFS) engineer {
	e := engineer{c.with(t), t, filepath.Join(t.TempDir(), "project")}
	must(t, os.CopyFS(e.project, files))
	return e
}

func (e engineer) command(args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	e.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, filepath.Join(e.bin, "gangd"), append([]string{"run"}, args...)...)
	cmd.Dir = e.project
	cmd.Env = append(e.env[:len(e.env):len(e.env)], "PATH="+os.Getenv("PATH"), "TOKEN=${RANK} is secret")
	return cmd
}

// requireRun runs `gangd run`, requires an exit code, and returns the standard output and error.
func (e engineer) requireRun(code int, args ...string) (stdout, stderr string) {
	e.t.Helper()
	var out, errOut strings.Builder
	cmd := e.command(args...)
	cmd.Stdout = &out
	cmd.Stderr = &errOut
	_ = cmd.Run() // the exit code is checked below
	if cmd.ProcessState.ExitCode() != code {
		e.t.Fatalf("gangd run %q: %v, want exit code %d\n%s%s", args, cmd.ProcessState, code, &out, &errOut)
	}
	return out.String(), errOut.String()
}

var acceptedLine = regexp.MustCompile(`==> (\S+) accepted`)

func acceptedID(t *testing.T, output string) gang.ID {
	t.Helper()
	match := acceptedLine.FindStringSubmatch(output)
	if match == nil {
		t.Fatalf("no gang was accepted:\n%s", output)
	}
	return gang.ID(match[1])
}

// readUntil returns what r yields, up to the first occurrence of text.
func readUntil(t *testing.T, r *bufio.Reader, text string) string {
	t.Helper()
	var seen strings.Builder
	for !strings.HasSuffix(seen.String(), text) {
		b, err := r.ReadByte()
		if err != nil {
			t.Fatalf("the output ended without %q: %v\n%s", text, err, &seen)
		}
		seen.WriteByte(b)
	}
	return seen.String()
}

// startOnTerminal returns the command, the terminal's keyboard, and its screen.
func (e engineer) startOnTerminal(args ...string) (*exec.Cmd, io.Writer, *bufio.Reader) {
	cmd := e.command(args...)
	terminal, err := pty.StartWithSize(cmd, &pty.Winsize{Rows: 31, Cols: 97})
	must(e.t, err)
	e.t.Cleanup(func() { terminal.Close() })
	return cmd, terminal, bufio.NewReader(terminal)
}

// testRunCommands covers `gangd run`, with a tenant's token and the shipped template.
func testRunCommands(t *testing.T, c *testCluster) {
	c.unprivilegedUser()
	c.run("nomad", "job", "run", "-detach", "jobspecs/jobspec/jobspec.nomad.hcl")
	user := c.tenant("run-user")
	files := fstest.MapFS{
		"show.sh": {Data: []byte(`printf '<%s>\n' "$@" "$PLAIN"; echo "$TOKEN" >secret.out; echo remark >&2; echo weights >model.pt; echo state >"${GANGD_CHECKPOINT_DIR:-.}/last.ckpt"`)},
	}
	for _, tc := range []struct {
		name string
		run  func(engineer)
	}{
		{"arguments arrive unchanged", engineer.testPassesArguments},
		{"once for each node or GPU", engineer.testProcessesFlag},
		{"separate copies get a warning", engineer.testWarnsOfSeparateCopies},
		{"exit codes", engineer.testExitCodes},
		{"a setup", engineer.testSetup},
		{"a model", func(e engineer) { e.testModel(c.with(e.t)) }},
		{"the remedies in refusals work", engineer.testAgentsRemedies},
		{"files replace artifacts", engineer.testFilesReplaceArtifacts},
		{"an array", engineer.testArray},
		{"the same command works twice", engineer.testSameCommandTwice},
		{"a Slurm sweep feeds the next stage", engineer.testSlurmSweep},
		{"another node's save gets a hint", engineer.testHintsAtAnotherNodesSave},
		{"from Python", engineer.testPythonSweep},
		{"a crash keeps the last save", engineer.testKeepsLastSave},
		{"a lost member is retried", engineer.testRetriesLostMember},
		{"Ctrl-C cancels", engineer.testCtrlCCancels},
		{"a run remembers what it was", engineer.testRemembersARun},
		{"a shell", engineer.testShell},
		{"a shell ends with its connection", engineer.testShellEndsWithConnection},
	} {
		t.Run(tc.name, func(t *testing.T) { tc.run(newEngineer(t, user, files)) })
	}
	c.awaitIdle(waitTimeout)
}

func (e engineer) testPassesArguments() {
	args := []string{"a b", `"it's"`, "$HOME", "${RANK}", "$${RANK}", "${gangd.RANK}", "${NOMAD_TASK_DIR}", "%{if}", `\n`, "", "-h", "é\tz"}
	results := filepath.Join(e.t.TempDir(), "results")
	options := []string{"-gpus", "2", "-env", "PLAIN=${RANK}", "-secret-env", "TOKEN", "-o", results, "--", "sh", "show.sh"}
	stdout, stderr := e.requireRun(0, append(options, args...)...)

	local := exec.Command("sh", append([]string{"show.sh"}, args...)...)
	local.Dir = e.project
	local.Env = []string{"PLAIN=${RANK}"}
	want, err := local.Output()
	must(e.t, err)
	if stdout != string(want) {
		e.t.Errorf("the gang printed\n%s\nand a local run\n%s", stdout, want)
	}
	requireSubstrings(e.t, stderr, "\nremark\n", "==> show-")
	requireSubstrings(e.t, e.readFile(results, "secret.out"), "${RANK} is secret")
	requireSubstrings(e.t, e.readFile(results, "model.pt"), "weights")
	requireSubstrings(e.t, e.readFile(results, "checkpoint/last.ckpt"), "state")
	if lower := strings.ToLower(stderr); strings.Contains(lower, "warning") || strings.Contains(lower, "note:") {
		e.t.Errorf("a correct job got a warning or a note:\n%s", stderr)
	}
}

func (e engineer) testProcessesFlag() {
	const script = `echo "$NODE_RANK: $RANK/$WORLD_SIZE local=${LOCAL_RANK-none} torchrun=${PET_NNODES-}x${PET_NPROC_PER_NODE-}"`
	for processes, want := range map[string][]string{
		"node": {"0: / local=none torchrun=2x2", "1: / local=none torchrun=2x2"},
		"gpu":  {"0: 0/4 local=0 torchrun=x", "0: 1/4 local=1 torchrun=x", "1: 2/4 local=0 torchrun=x", "1: 3/4 local=1 torchrun=x"},
	} {
		stdout, _ := e.requireRun(0, "-gpus", "4", "-nodes", "2", "-processes", processes, "--", "sh", "-c", script)
		requireSubstrings(e.t, stdout, want...)
		if strings.Count(stdout, "\n") != len(want) {
			e.t.Errorf("-processes %s printed the wrong number of lines:\n%s", processes, stdout)
		}
	}
}

// testExitCodes expects the exit codes that a shell would report.
func (e engineer) testExitCodes() {
	for code, args := range map[int][]string{
		7:   {"-nodes", "2", "--", "sh", "-c", `[ "$NODE_RANK" = 0 ] && exec sleep 600; exit 7`},
		127: {"no-such-program"},
		139: {"sh", "-c", "kill -SEGV $$"},
	} {
		_, stderr := e.requireRun(code, args...)
		if s := e.status(acceptedID(e.t, stderr)); s.State != gang.Failed || s.Attempt != 1 {
			e.t.Errorf("%q is %s in attempt %d, want it failed in the first", args, s.State, s.Attempt)
		}
	}
}

func (e engineer) testArray() {
	results := filepath.Join(e.t.TempDir(), "new/results")
	const script = `echo "$GANGD_ARRAY_INDEX" >index; exit $((GANGD_ARRAY_INDEX * 7))`
	e.requireRun(7, "-array", "0-2", "-o", results, "--", "sh", "-c", script)
	requireSubstrings(e.t, e.readFile(results, "0/index"), "0")
}

func (e engineer) testKeepsLastSave() {
	_, stderr := e.requireRun(1, "-checkpoint", "--", "sh", "-c", `echo weights >"$GANGD_CHECKPOINT_DIR/model"; exit 1`)
	dir := e.t.TempDir()
	e.run("gangd", "download", "-partial", string(acceptedID(e.t, stderr)), dir)
	requireSubstrings(e.t, e.readFile(dir, "model"), "weights")
}

func (e engineer) testRetriesLostMember() {
	cmd, _, screen := e.startOnTerminal("sh", "-c", `echo "try-$GANGD_ATTEMPT $PPID."; [ "$GANGD_ATTEMPT" = 2 ] || exec sleep 600`)
	readUntil(e.t, screen, "try-1 ")
	keeper, err := strconv.Atoi(strings.TrimSuffix(readUntil(e.t, screen, "."), "."))
	must(e.t, err)
	if !slices.ContainsFunc(e.keepers(), func(p process) bool { return p.pid == keeper }) {
		e.t.Fatalf("the rank's parent %d is not a keeper of this cluster", keeper)
	}
	must(e.t, syscall.Kill(keeper, syscall.SIGKILL))
	readUntil(e.t, screen, "try-2")
	readUntil(e.t, screen, "succeeded")
	must(e.t, cmd.Wait())
}

func (e engineer) testCtrlCCancels() {
	cmd, keyboard, screen := e.startOnTerminal("sh", "-c", "echo working; exec sleep 600")
	id := acceptedID(e.t, readUntil(e.t, screen, "working"))
	_, _ = io.WriteString(keyboard, "\x03")
	readUntil(e.t, screen, "cancelled")
	_ = cmd.Wait()
	if cmd.ProcessState.ExitCode() != 130 {
		e.t.Errorf("after Ctrl-C: got %v, want exit code 130", cmd.ProcessState)
	}
	e.awaitState(id, waitTimeout, gang.Cancelled)
}

func (e engineer) testShell() {
	results := filepath.Join(e.t.TempDir(), "results")
	cmd, keyboard, screen := e.startOnTerminal("-t", "-nodes", "2", "-env", "PS1=ready>", "-o", results, "--", "sh")
	id := acceptedID(e.t, readUntil(e.t, screen, "ready>"))
	_, _ = io.WriteString(keyboard, "sleep 600 & stty size >size; ls; exit 3\n")
	rest, _ := io.ReadAll(screen) // ends with EIO
	_ = cmd.Wait()
	if cmd.ProcessState.ExitCode() != 3 {
		e.t.Fatalf("got %v, want exit code 3; the terminal shows:\n%s", cmd.ProcessState, rest)
	}
	requireSubstrings(e.t, string(rest), "show.sh")
	requireSubstrings(e.t, e.readFile(results, "size"), "31 97")
	if s := e.status(id); !s.State.Terminal() || s.Spec.MaxRun != 4*time.Hour {
		e.t.Errorf("the gang is %s, with the time limit %s; want it ended, with a limit of 4h", s.State, s.Spec.MaxRun)
	}
}

func (e engineer) testShellEndsWithConnection() {
	cmd, _, screen := e.startOnTerminal("-t", "-env", "PS1=ready>", "--", "sh")
	id := acceptedID(e.t, readUntil(e.t, screen, "ready>"))
	must(e.t, cmd.Process.Kill())
	_ = cmd.Wait()
	if s := e.awaitState(id, waitTimeout, gang.Failed); s.Attempt != 1 {
		e.t.Errorf("the gang ended in attempt %d, want 1", s.Attempt)
	}
}

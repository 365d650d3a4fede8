package e2e

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/creack/pty"

	"github.com/gangd/gangd/internal/gang"
)

func (c *testCluster) execCommand(stdin io.Reader, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	c.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, filepath.Join(c.bin, "gangd"), append([]string{"exec"}, args...)...)
	cmd.Env = c.env
	cmd.Stdin = stdin
	return cmd
}

// awaitMarked waits for n processes with EXEC_MARK=mark in their environment.
func (c *testCluster) awaitMarked(mark string, n int) {
	c.eventually(waitTimeout, fmt.Sprintf("%d processes are marked %s", n, mark), func() string {
		if found := slices.DeleteFunc(processes(), func(p process) bool { return p.getenv("EXEC_MARK") != mark }); len(found) != n {
			return fmt.Sprintf("found %d processes", len(found))
		}
		return ""
	})
}

// testExecInLanes runs a tenant's commands beside the ranks of a gang on two nodes.
func testExecInLanes(t *testing.T, c *testCluster) {
	c.registerSleepingTemplate("exec")
	owner := c.tenant("debugger")
	id := owner.submitToTemplate("exec", "stuck", "gpus = 2\ngpus_per_node = 1\nreuse = \"never\"")
	reusable := owner.submitToTemplate("exec", "reusable", "gpus = 1")
	c.awaitState(gang.ID(id), waitTimeout, gang.Running)

	for agent := range c.agentNames() { // the leader and its followers
		input := strings.Repeat("\x00\xffinput\x1b\n", 50_000)
		cmd := owner.execCommand(strings.NewReader(input), id, "-member", "1", "-address", c.addressOf(agent), "--", "sh", "-c", `cat; echo "$(id -un) rank $RANK" >/dev/stderr; exit 127`)
		var stderr strings.Builder
		cmd.Stderr = &stderr
		if out, _ := cmd.Output(); string(out) != input || stderr.String() != "gangd-debugger rank 1\n" || cmd.ProcessState.ExitCode() != 127 {
			t.Errorf("exec through agent %d: got %v, %d of %d bytes on stdout, and stderr %q; want exit code 127, all input echoed, and the user and rank", agent, cmd.ProcessState, len(out), len(input), &stderr)
		}
	}
	terminal, err := pty.StartWithSize(owner.execCommand(nil, id, "--", "sh", "-i"), &pty.Winsize{Rows: 31, Cols: 97})
	must(t, err)
	defer terminal.Close()
	_, _ = terminal.WriteString("stty size; test -O $(tty) && echo owns-$((1+1)); exit\n")
	screen, _ := io.ReadAll(terminal) // ends with EIO
	requireSubstrings(t, string(screen), "31 97", "owns-2")

	c.tenant("bystander").requireRefusal([]string{"exec", id, "--", "id"}, "no such gang")
	owner.requireRefusal([]string{"exec", id, "-member", "2", "--", "id"}, "from 0 to 1")
	c.awaitState(gang.ID(reusable), waitTimeout, gang.Running)
	owner.requireRefusal([]string{"exec", reusable, "--", "id"}, `reuse = "never"`)
	owner.requireRefusal([]string{"forward", reusable, "6006"}, `reuse = "never"`)
	requireSubstrings(t, c.agentOutput(), `"tenant":"bystander"`,
		fmt.Sprintf(`"event":"started","gang":%q,"attempt":1,"member":1,"command":["sh","-c",`, id),
		fmt.Sprintf(`"event":"ended","gang":%q,"attempt":1,"member":1,"exit_code":127`, id),
		fmt.Sprintf(`"event":"denied","gang":%q,"member":0,"command":["id"],"error":"no such gang"`, id))

	// The command reads none of its input, so the disconnect is queued behind it.
	flood := owner.execCommand(strings.NewReader(strings.Repeat("x", 32<<20)), id, "--", "env", "EXEC_MARK="+id, "sleep", "600")
	must(t, flood.Start())
	c.awaitMarked(id, 1)
	must(t, flood.Process.Kill())
	_ = flood.Wait()
	c.awaitMarked(id, 0)

	last := owner.execCommand(nil, id, "--", "env", "EXEC_MARK="+id, "sleep", "600")
	must(t, last.Start())
	c.awaitMarked(id, 1)
	if s := c.status(gang.ID(id)); s.State != gang.Running || s.Attempt != 1 {
		t.Errorf("after the sessions, the gang is %s in attempt %d, want it running in attempt 1", s.State, s.Attempt)
	}
	owner.run("gangd", "cancel", id, reusable)
	_ = last.Wait()
	if last.ProcessState.ExitCode() != 1 {
		t.Errorf("after a cancel, the session ended with %v, want exit code 1", last.ProcessState)
	}
	c.awaitMarked(id, 0)
	c.awaitState(gang.ID(id), waitTimeout, gang.Cancelled)
	c.awaitState(gang.ID(reusable), waitTimeout, gang.Cancelled)
	owner.requireRefusal([]string{"exec", id, "--", "id"}, "requires a running gang")
}

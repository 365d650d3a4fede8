package process

import (
	"crypto/rand"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func TestList_OmitsKernelThreads(t *testing.T) {
	pids, err := listPIDs()
	if err != nil || !slices.Contains(pids, os.Getpid()) {
		t.Fatalf("this process is not in %v: %v", pids, err)
	}
	for _, pid := range pids {
		if s, err := Read(pid); err == nil && s.Kernel && s.Parent != 0 {
			t.Errorf("kernel thread %d is listed", pid)
		}
	}
}

func TestWithEnv_MatchesWholeVariablesAnywhere(t *testing.T) {
	variable := "MARK=" + rand.Text()
	padding := "PADDING=" + strings.Repeat("x", 100<<10)
	var want []int
	for _, c := range []struct {
		env     []string
		matches bool
	}{
		{[]string{variable, padding}, true},
		{[]string{padding, variable}, true},
		{[]string{"A=b"}, false}, // WithEnv reads this environment into the buffer that held the previous match
		{[]string{"X" + variable, variable + "x"}, false},
	} {
		cmd := exec.Command("/bin/sh", "-c", "echo; read line")
		cmd.Env = c.env
		startAndAwaitOutput(t, cmd)
		if c.matches {
			want = append(want, cmd.Process.Pid)
		}
	}
	found, err := WithEnv(variable)
	var got []int
	for _, ref := range found {
		got = append(got, ref.PID)
	}
	slices.Sort(got)
	slices.Sort(want)
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("found %v, %v; want %v", got, err, want)
	}
}

// startAndAwaitOutput starts a command that runs until the test ends. It waits for the command's first output, which
// is the only proof that the kernel has set up its environment.
func startAndAwaitOutput(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		stdin.Close()
		cmd.Wait()
	})
	if _, err := stdout.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
}

package devcluster

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
)

// Limits of the log excerpt in an error.
const (
	tailBytes = 8 << 10
	tailLines = 10
)

// supervisor runs the agents of one cluster.
type supervisor struct {
	dir string
	// fail is called when an agent exits.
	fail context.CancelCauseFunc

	processes map[string]*os.Process
	running   sync.WaitGroup
}

// start runs an agent in its own directory and session, which is how cluster.sh finds it.
func (s *supervisor) start(name string, argv []string) error {
	log, err := os.Create(filepath.Join(s.dir, "logs", name+".log"))
	if err != nil {
		return err
	}
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir, cmd.Env = filepath.Join(s.dir, name), environment(s.dir)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		log.Close()
		return fmt.Errorf("start %s: %w", name, err)
	}
	if s.processes == nil {
		s.processes = make(map[string]*os.Process)
	}
	s.processes[name] = cmd.Process
	s.running.Go(func() {
		defer log.Close()
		_ = cmd.Wait() // any exit is a failure
		s.fail(fmt.Errorf("%s stopped (%s). Its log ends with:\n%s", name, cmd.ProcessState, tail(log)))
	})
	return nil
}

func (s *supervisor) pid(name string) int { return s.processes[name].Pid }

// stop kills the agents. Their data is about to be deleted, so a graceful exit would save nothing.
func (s *supervisor) stop() {
	for _, p := range s.processes {
		_ = p.Kill() // it may have exited
	}
	s.running.Wait()
}

// environment withholds the addresses and credentials of the user's other clusters.
func environment(dir string) []string {
	env := slices.DeleteFunc(os.Environ(), func(entry string) bool {
		product, _, _ := strings.Cut(entry, "_")
		return slices.Contains([]string{"CONSUL", "GANGD", "HCP", "NOMAD", "VAULT"}, product)
	})
	return append(env, "PATH="+filepath.Join(dir, "bin")+":"+os.Getenv("PATH"), "TMPDIR="+filepath.Join(dir, "tmp"))
}

func tail(log *os.File) string {
	info, err := log.Stat()
	if err != nil {
		return err.Error()
	}
	text, err := io.ReadAll(io.NewSectionReader(log, max(0, info.Size()-tailBytes), tailBytes))
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return "  " + strings.Join(lines[max(0, len(lines)-tailLines):], "\n  ")
}

package devcluster

import (
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"time"
)

const cleanupTimeout = 2 * time.Minute

//go:embed cleanup.sh
var cleanupScript string

// usableTempDir leaves room for Unix socket paths, and needs no quoting in HCL, URLs or PATH.
var usableTempDir = regexp.MustCompile(`^/[\w./-]{1,39}$`)

// workdir is a cluster's temporary directory. A separate process removes it, with everything
// that runs in it, when a pipe closes. That happens even if this process is killed.
type workdir struct {
	path    string
	cleaner *exec.Cmd
	pipe    io.WriteCloser
	output  bytes.Buffer
}

func newWorkdir() (*workdir, error) {
	parent := os.TempDir()
	if !usableTempDir.MatchString(parent) {
		parent = "/tmp"
	}
	path, err := os.MkdirTemp(parent, "gangd-dev-")
	if err != nil {
		return nil, fmt.Errorf("create the cluster's directory: %w; check TMPDIR", err)
	}
	w := &workdir{path: path}
	if err = w.populate(); err == nil {
		err = w.startCleaner()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("prepare %s: %w", path, err), os.RemoveAll(path))
	}
	return w, nil
}

func (w *workdir) populate() error {
	// Under root, a task may run as another user. cluster.sh requires the marker file.
	errs := []error{os.Chmod(w.path, 0o711), os.WriteFile(filepath.Join(w.path, ".gangd-dev"), nil, 0o600)}
	for name, mode := range map[string]os.FileMode{"bin": 0o755, "plugins": 0o755, "blob": 0o700, "logs": 0o700, "tmp": 0o700} {
		errs = append(errs, os.Mkdir(filepath.Join(w.path, name), mode))
	}
	if os.Geteuid() == 0 {
		errs = append(errs, os.Chmod(filepath.Join(w.path, "tmp"), os.ModeSticky|0o777))
	}
	return errors.Join(append(errs, w.installScripts())...)
}

func (w *workdir) startCleaner() (err error) {
	w.cleaner = exec.Command("bash", "-c", cleanupScript, "cleanup", w.path)
	w.cleaner.Dir, w.cleaner.Stderr = "/", &w.output
	w.cleaner.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // out of reach of Ctrl-C
	w.cleaner.WaitDelay = time.Second
	if w.pipe, err = w.cleaner.StdinPipe(); err != nil {
		return err
	}
	return w.cleaner.Start()
}

// remove ends the agents, plugins, keepers and ranks, and deletes mounts, cgroups and files.
func (w *workdir) remove(keepLogs bool) error {
	fmt.Fprintln(w.pipe, keepLogs) // Wait reports a cleaner that has gone
	limit := time.AfterFunc(cleanupTimeout, func() { w.cleaner.Process.Kill() })
	defer limit.Stop()
	if err := w.cleaner.Wait(); err != nil {
		return fmt.Errorf("clean up %s: %w: %s", w.path, err, bytes.TrimSpace(w.output.Bytes()))
	}
	return nil
}

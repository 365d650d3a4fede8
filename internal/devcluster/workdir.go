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

// cleanupTimeout allows for the five minutes that gangs get to save, if the data is kept.
const cleanupTimeout = 8 * time.Minute

//go:embed cleanup.sh
var cleanupScript string

// usableTempDir leaves room for Unix socket paths, and needs no quoting in HCL, URLs or PATH.
var usableTempDir = regexp.MustCompile(`^/[\w./-]{1,39}$`)

// workdir is a cluster's temporary directory. A separate process removes it, with everything
// that runs in it, when a pipe closes. That happens even if this process is killed.
type workdir struct {
	path    string
	ports   Ports
	data    *dataDir
	cleaner *exec.Cmd
	pipe    io.WriteCloser
	output  bytes.Buffer
}

// newWorkdir creates a cluster's directory. data may be nil.
func newWorkdir(ports Ports, data *dataDir) (*workdir, error) {
	path, err := makeWorkdir(data)
	if err != nil {
		return nil, fmt.Errorf("create the cluster's directory: %w; check TMPDIR", err)
	}
	w := &workdir{path: path, ports: ports, data: data}
	if err = w.populate(); err == nil {
		err = w.startCleaner()
	}
	if err != nil {
		if data.unfinishedWorkdir() != path {
			err = errors.Join(err, os.RemoveAll(path))
		}
		return nil, fmt.Errorf("prepare %s: %w", path, err)
	}
	return w, nil
}

func makeWorkdir(data *dataDir) (string, error) {
	if path := data.unfinishedWorkdir(); path != "" {
		return path, nil
	}
	parent := os.TempDir()
	if !usableTempDir.MatchString(parent) {
		parent = "/tmp"
	}
	return os.MkdirTemp(parent, "gangd-dev-")
}

func (w *workdir) populate() error {
	errs := []error{os.WriteFile(filepath.Join(w.path, ".gangd-dev"), nil, 0o600)} // cluster.sh requires it
	for name, mode := range map[string]os.FileMode{"bin": 0o755, "plugins": 0o755, "logs": 0o700, "tmp": 0o700} {
		dir := filepath.Join(w.path, name)
		errs = append(errs, os.MkdirAll(dir, mode), os.Chmod(dir, mode)) // whatever the umask
	}
	if os.Geteuid() == 0 {
		// Tasks run as other users.
		errs = append(errs, os.Chmod(w.path, 0o711), os.Chmod(filepath.Join(w.path, "tmp"), os.ModeSticky|0o777))
	}
	if w.data == nil {
		errs = append(errs, os.Mkdir(filepath.Join(w.path, "blob"), 0o700))
	} else {
		errs = append(errs, w.data.linkInto(w.path))
	}
	return errors.Join(append(errs, w.installScripts())...)
}

func (w *workdir) startCleaner() (err error) {
	w.cleaner = exec.Command("bash", "-c", cleanupScript, "cleanup", w.path)
	if w.data != nil {
		w.cleaner.Args = append(w.cleaner.Args, filepath.Join(w.data.path, unfinishedLink))
		w.cleaner.ExtraFiles = []*os.File{w.data.lock} // held until the servers have exited
	}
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
	if w.data.unfinishedWorkdir() != "" {
		return fmt.Errorf("some results are not yet in %s, and wait in %s: to store them, start the cluster again before that is deleted", w.data.path, w.path)
	}
	return nil
}

// stopSaving makes remove stop waiting for gangs to save.
func (w *workdir) stopSaving() {
	_ = w.cleaner.Process.Signal(syscall.SIGUSR1) // it may have finished
}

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

// cleanupTimeout limits the cleaner's run time. It allows for the five minutes that gangs get to save, if the data is kept.
const cleanupTimeout = 8 * time.Minute

//go:embed cleanup.sh
var cleanupScript string

// usableTempDir matches paths that are short enough for Unix sockets, and need no quoting in HCL, URLs or PATH.
var usableTempDir = regexp.MustCompile(`^/[\w./-]{1,39}$`)

// workdir is a cluster's temporary directory. A separate process, the cleaner, removes the directory and stops
// everything that runs in it when the cleaner's standard input closes. That happens even if this process is killed.
type workdir struct {
	path          string
	ports         Ports
	data          *dataDir
	cleaner       *exec.Cmd
	cleanerStdin  io.WriteCloser
	cleanerStderr bytes.Buffer
}

// newWorkdir creates a cluster's directory. data may be nil.
func newWorkdir(ports Ports, data *dataDir) (*workdir, error) {
	if err := finishPreviousRun(data); err != nil {
		return nil, err
	}
	w := &workdir{path: data.lastWorkdir(), ports: ports, data: data}
	if w.path != "" {
		return w, w.prepare() // reuse the directory, so that its nodes continue their uploads
	}
	parent := os.TempDir()
	if !usableTempDir.MatchString(parent) {
		parent = "/tmp"
	}
	var err error
	w.path, err = os.MkdirTemp(parent, "gangd-dev-")
	if err != nil {
		return nil, fmt.Errorf("create the cluster's directory: %w; check TMPDIR", err)
	}
	if err := w.prepare(); err != nil {
		return nil, errors.Join(err, os.RemoveAll(w.path))
	}
	return w, nil
}

// finishPreviousRun repeats the cleanup of a data directory's last workdir, which a crash may have cut short.
// Afterwards that workdir has only unfinished uploads, or is gone.
func finishPreviousRun(data *dataDir) error {
	previous := &workdir{path: data.lastWorkdir(), data: data}
	if previous.path == "" {
		return nil
	}
	err := previous.installScripts()
	if err == nil {
		err = previous.startCleaner()
	}
	if err != nil {
		return fmt.Errorf("clean up %s: %w", previous.path, err)
	}
	return previous.runCleaner(false)
}

func (w *workdir) prepare() error {
	err := w.populate()
	if err == nil {
		err = w.startCleaner()
	}
	if err != nil {
		return fmt.Errorf("prepare %s: %w", w.path, err)
	}
	return nil
}

func (w *workdir) populate() error {
	errs := []error{os.WriteFile(filepath.Join(w.path, ".gangd-dev"), nil, 0o600)} // cluster.sh requires it
	for name, mode := range map[string]os.FileMode{"bin": 0o755, "plugins": 0o755, "logs": 0o700, "tmp": 0o700} {
		errs = append(errs, os.MkdirAll(filepath.Join(w.path, name), mode))
	}
	if os.Geteuid() == 0 {
		// Tasks run as other users, who must be able to enter the directory and write to tmp.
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
		w.cleaner.Args = append(w.cleaner.Args, filepath.Join(w.data.path, workdirLink))
		w.cleaner.ExtraFiles = []*os.File{w.data.lock} // the cleaner holds the lock until the servers have exited
	}
	w.cleaner.Dir = "/"
	w.cleaner.Stderr = &w.cleanerStderr
	w.cleaner.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // a session of its own keeps Ctrl-C from reaching the cleaner
	w.cleaner.WaitDelay = time.Second
	w.cleanerStdin, err = w.cleaner.StdinPipe()
	if err != nil {
		return err
	}
	return w.cleaner.Start()
}

// remove stops the agents, plugins, keepers and ranks, and deletes mounts, cgroups and files. It returns an error if
// it had to keep unfinished uploads for the next run.
func (w *workdir) remove(keepLogs bool) error {
	if err := w.runCleaner(keepLogs); err != nil || w.data.lastWorkdir() == "" {
		return err
	}
	return fmt.Errorf("some results are not yet in %s, and wait in %s: to store them, start the cluster again, "+
		"with as many nodes, before that directory is deleted", w.data.path, w.path)
}

// runCleaner tells the waiting cleaner to remove the cluster, and waits for it to exit.
func (w *workdir) runCleaner(keepLogs bool) error {
	fmt.Fprintln(w.cleanerStdin, keepLogs) // Wait reports the error if the cleaner has exited
	limit := time.AfterFunc(cleanupTimeout, func() { w.cleaner.Process.Kill() })
	defer limit.Stop()
	if err := w.cleaner.Wait(); err != nil {
		return fmt.Errorf("clean up %s: %w: %s", w.path, err, bytes.TrimSpace(w.cleanerStderr.Bytes()))
	}
	return nil
}

// stopSaving makes remove stop waiting for gangs to save.
func (w *workdir) stopSaving() {
	_ = w.cleaner.Process.Signal(syscall.SIGUSR1) // this fails only if the cleaner has already exited
}

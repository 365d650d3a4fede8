package launch

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/process"
)

// programError wraps errors without repeating their text.
type programError struct {
	text    string
	wrapped []error
}

func (e programError) Error() string   { return e.text }
func (e programError) Unwrap() []error { return e.wrapped }

// BadProgram marks err as machine.ErrInput, and as each error in kinds. It replaces the task's directories in the
// message with the names that the gang's author knows.
func BadProgram(taskDir string, err error, kinds ...error) error {
	names := strings.NewReplacer(filepath.Join(taskDir, taskdir.Files), "$GANGD_FILES_DIR", filepath.Join(taskDir, "local")+"/", "$NOMAD_TASK_DIR/")
	return programError{names.Replace(err.Error()), append(kinds, machine.ErrInput, err)}
}

// StartError returns the error for a rank that failed to start. It wraps machine.ErrNotStarted, and also
// machine.ErrInput if the gang chose the program, directory or mount that caused the failure.
func (c *Config) StartError(local int, err error) error {
	unusable := errors.Is(err, os.ErrNotExist) || errors.Is(err, os.ErrPermission) || errors.Is(err, syscall.ENOEXEC)
	d := &c.d
	p := c.d.Program
	switch ownDir := p.Dir != d.Lane.TaskDir && p.Dir != d.Task.Join(taskdir.Files); {
	case errors.Is(err, process.ErrTree):
	case ownDir && (unusable || errors.Is(err, syscall.ENOTDIR)):
		err = fmt.Errorf("in work_dir %s: %w", p.Dir, err)
	case !unusable || p.Argv[0] == d.Lane.Command:
		return fmt.Errorf("start rank %d: %w: %w", local, machine.ErrNotStarted, err)
	}
	return BadProgram(d.Lane.TaskDir, err, machine.ErrNotStarted)
}

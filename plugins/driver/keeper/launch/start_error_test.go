package launch

import (
	"errors"
	"os"
	"testing"

	"github.com/gangd/gangd/plugins/driver/keeper/machine"
)

func TestStartError_BlamesGangOnlyForItsOwnProgram(t *testing.T) {
	for program, want := range map[string]string{
		"/task/local/gang-files/run.sh": "stat $GANGD_FILES_DIR/run.sh: file does not exist",
		"/bin/runner":                   "start rank 0: its program is not running: stat /bin/runner: file does not exist",
	} {
		var c Config
		c.d.Lane.TaskDir = "/task"
		c.d.Lane.Command = "/bin/runner"
		c.d.Program = Program{Dir: "/task", Argv: []string{program}}
		err := c.StartError(0, &os.PathError{Op: "stat", Path: program, Err: os.ErrNotExist})
		if err.Error() != want || !errors.Is(err, machine.ErrNotStarted) || errors.Is(err, machine.ErrInput) == (program == "/bin/runner") {
			t.Errorf("got %#v, want %s", err, want)
		}
	}
}

package gangfile

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
)

// Fail prints why an agent rejected a file, and returns the exit code. The refusal of a gang is shown at its position
// in the file.
func Fail(ctx context.Context, t *terminal.Terminal, err error, path string, f File) int {
	err = AsRefusal(err)
	if f.Job != nil && refuseJobspec(t, path, *f.Job, err) {
		return exit.Refused
	}
	if located := config.Locate(cmdline.FileName(path), f.source, err); located != err {
		fmt.Fprintln(t.Err, display.CleanLines(located.Error()))
		return exit.Refused
	}
	return cmdline.Fail(ctx, t, err)
}

// AsRefusal converts an agent's rejection to the error that config.Locate accepts.
func AsRefusal(err error) error {
	e, ok := errors.AsType[*client.Error](err)
	if !ok || e.Code != client.CodeRefused || e.Gang == "" {
		return err
	}
	refused := &gang.RefusedError{Gang: e.Gang, Code: gang.RefusalCode(e.Refusal)}
	if e.Param != nil {
		refused.Field = *e.Param
	}
	refused.Reason = strings.TrimPrefix(e.Message, refused.Error()) // the message repeats gang and field
	return refused
}

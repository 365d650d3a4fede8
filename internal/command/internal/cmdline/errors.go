package cmdline

import (
	"context"
	"errors"
	"fmt"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/connect"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/scheduler/replay"
	"github.com/gangd/gangd/internal/sim/trace"
)

// showUsage is returned by a command in place of an exit code. Adapter.Run then prints the usage line, and exits with
// exit.Usage.
const showUsage = -1

// UsageError prints an error about the command line. The command must return the result from Run, so that the usage
// line follows.
func UsageError(t *terminal.Terminal, format string, args ...any) int {
	PrintError(t, ErrorReport{Code: client.CodeInvalidParameter, Message: display.Clean(fmt.Sprintf(format, args...))})
	return showUsage
}

// Fail prints an error with any hint for it, and returns the exit code. After an interrupt, it prints nothing.
func Fail(ctx context.Context, t *terminal.Terminal, err error) int {
	if ctx.Err() != nil {
		return exit.Interrupted
	}
	PrintError(t, Report(err), connect.Hint(err), connect.StaleDevTokenHint(ctx, t, err))
	var unreadable *config.ParseError
	if errors.As(err, &unreadable) || errors.Is(err, errUnreadable) || client.ErrorCode(err) == client.CodeUnreadable || errors.Is(err, replay.ErrUnreadable) {
		return exit.Usage
	}
	return exit.Refused
}

// FailQuery is like Fail, for commands whose options the agent validates. An invalid parameter is a usage error.
func FailQuery(ctx context.Context, t *terminal.Terminal, err error) int {
	if client.ErrorCode(err) == client.CodeInvalidParameter {
		return UsageError(t, "%v", err)
	}
	return Fail(ctx, t, err)
}

// FailInput prints an error in an input file, and returns exit.Usage.
func FailInput(t *terminal.Terminal, err error) int {
	var traceErr *trace.Error
	var configErr *config.ParseError
	switch {
	case errors.As(err, &traceErr): // both types of error start with their position in the file
		fmt.Fprintln(t.Err, traceErr)
	case errors.As(err, &configErr):
		fmt.Fprintln(t.Err, configErr)
	default:
		fmt.Fprintln(t.Err, "Error:", err)
	}
	return exit.Usage
}

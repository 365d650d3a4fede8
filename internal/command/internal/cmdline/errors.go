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

// showUsage asks Run to print the usage line.
const showUsage = -1

// UsageError says what is wrong with the arguments, before the usage line.
func UsageError(t *terminal.Terminal, format string, args ...any) int {
	fmt.Fprintln(t.Err, "Error:", display.Clean(fmt.Sprintf(format, args...)))
	return showUsage
}

// Fail prints an error and chooses the exit code for it.
func Fail(ctx context.Context, t *terminal.Terminal, err error) int {
	if ctx.Err() != nil {
		return exit.Interrupted
	}
	fmt.Fprintf(t.Err, "Error: %s\n", display.HangingIndent(display.CleanLines(err.Error())))
	if hint := connect.Hint(err); hint != "" {
		fmt.Fprintln(t.Err, hint)
	}
	if hint := connect.StaleDevTokenHint(ctx, t, err); hint != "" {
		fmt.Fprintln(t.Err, hint)
	}
	var unreadable *config.UnreadableError
	if errors.As(err, &unreadable) || errors.Is(err, errUnreadable) || client.ErrorCode(err) == client.CodeUnreadable || errors.Is(err, replay.ErrUnreadable) {
		return exit.Usage
	}
	return exit.Refused
}

// FailQuery is fail for commands whose flags the agent validates.
func FailQuery(ctx context.Context, t *terminal.Terminal, err error) int {
	if client.ErrorCode(err) == client.CodeInvalidParameter {
		return UsageError(t, "%v", err)
	}
	return Fail(ctx, t, err)
}

// FailInput prints what is wrong with the input.
func FailInput(t *terminal.Terminal, err error) int {
	var traceErr *trace.Error
	var configErr *config.UnreadableError
	switch {
	case errors.As(err, &traceErr): // which begins with its place, as all of these do
		fmt.Fprintln(t.Err, traceErr)
	case errors.As(err, &configErr):
		fmt.Fprintln(t.Err, configErr)
	default:
		fmt.Fprintln(t.Err, "Error:", err)
	}
	return exit.Usage
}

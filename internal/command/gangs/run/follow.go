package run

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/fetch"
	"github.com/gangd/gangd/internal/command/internal/follow"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/retry"
)

// signalDelay is how long a signal may take to end the command's context on a busy machine.
const signalDelay = 250 * time.Millisecond

// follow streams the output of a gang or an array, and returns the command's exit code.
func (cmd *Command) follow(ctx context.Context, c *client.Client, gangs []client.Gang) int {
	f := follow.New(cmd.status, c, gangs, false)
	f.Program = cmd.program
	f.Downloads = cmd.output != ""
	f.SelectLogs(gangs)
	ended, err := f.Run(ctx)
	if errors.Is(err, syscall.EPIPE) { // a signal to the whole pipeline may have reached the reader first
		_ = retry.Sleep(ctx, signalDelay)
	}
	if ctx.Err() != nil {
		return exit.Interrupted
	}
	if err != nil {
		f.PrintStillRunning()
		return cmdline.Fail(ctx, cmd.status, err)
	}
	code := cmd.finish(ctx, c, ended)
	view.WarnOfSeparateCopies(cmd.status, ended...)
	return f.ExitCode(ctx, code)
}

// finish downloads the results of gangs that have ended, and returns the exit code of the first that did not succeed.
func (cmd *Command) finish(ctx context.Context, c *client.Client, ended []client.Gang) int {
	code := exit.OK
	for _, g := range ended {
		if g.State != client.Succeeded {
			code = programExitCode(ctx, c, g)
			break
		}
	}
	if cmd.output == "" {
		return code
	}
	if err := fetch.RunResults(ctx, cmd.status, c, ended, cmd.output, cmd.options.Terminal); err != nil {
		return max(code, cmdline.Fail(ctx, cmd.status, err))
	}
	return code
}

// programExitCode returns the program's exit code if its exit failed the gang, and otherwise exit.Refused.
func programExitCode(ctx context.Context, c *client.Client, g client.Gang) int {
	if g.Array != nil { // an array lists its elements without their attempts
		if element, err := c.Gang(ctx, g.ID); err == nil {
			g = element
		}
	}
	if a := g.EndedAttempt(); g.State == client.Failed && a != nil && a.ExitCode != 0 {
		return a.ExitCode
	}
	return exit.Refused
}

package command

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
)

// signalDelay is how long a signal may take to end the command's context on a busy machine.
const signalDelay = 250 * time.Millisecond

// follow streams the output of a gang or an array, and returns the command's exit code.
func (cmd *RunCommand) follow(ctx context.Context, c *client.Client, gangs []client.Gang) int {
	f := newFollower(cmd.status, c, gangs, false)
	f.program = cmd.program
	f.downloads = cmd.output != ""
	f.selectLogs(gangs)
	ended, err := f.follow(ctx)
	if errors.Is(err, syscall.EPIPE) { // a signal to the whole pipeline may have reached the reader first
		_ = retry.Sleep(ctx, signalDelay)
	}
	if ctx.Err() != nil {
		return exitInterrupted
	}
	if err != nil {
		f.goesOn()
		return cmd.status.fail(ctx, err)
	}
	return f.checkLogs(ctx, cmd.conclude(ctx, c, ended))
}

// isRoutine reports whether a gang's state goes without saying beside its program's output, or will be said at its end.
func isRoutine(g client.Gang) bool {
	switch g.State {
	case client.Running, client.Finishing, client.Stopping:
		return g.Reason == ""
	case client.Recovering:
		a := g.EndedAttempt()
		return g.Reason == "" && a != nil && a.ExitCode != 0
	}
	return false
}

// repeatsOutcome matches gangd's notices of a rank's end, which the follower reports with the attempt.
func repeatsOutcome(line client.LogLine) bool {
	return line.Kind == string(gang.LogFailed) || line.Kind == string(gang.LogKilled)
}

// conclude downloads the results of gangs that have ended, and returns the exit code of the first that did not succeed.
func (cmd *RunCommand) conclude(ctx context.Context, c *client.Client, ended []client.Gang) int {
	code := exitOK
	for _, g := range ended {
		if g.State != client.Succeeded {
			code = programExitCode(ctx, c, g)
			break
		}
	}
	if cmd.output == "" {
		return code
	}
	if err := cmd.download(ctx, c, ended); err != nil {
		return max(code, cmd.status.fail(ctx, err))
	}
	return code
}

// programExitCode is that of the program if its exit failed the gang.
func programExitCode(ctx context.Context, c *client.Client, g client.Gang) int {
	if g.Array != nil { // an array lists its elements without their attempts
		if element, err := c.Gang(ctx, g.ID); err == nil {
			g = element
		}
	}
	if a := g.EndedAttempt(); g.State == client.Failed && a != nil && a.ExitCode != 0 {
		return a.ExitCode
	}
	return exitRefused
}

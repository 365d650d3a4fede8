package command

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// cancelTimeout bounds how long Ctrl-C waits for the agent.
const cancelTimeout = 15 * time.Second

// follow streams the output of a gang or an array, and returns the command's exit code.
func (r *runner) follow(ctx context.Context, c *client.Client, gangs []client.Gang) int {
	// A closed pipe, as after "| head", becomes an error, so that the user learns that the gang continues.
	signal.Ignore(syscall.SIGPIPE)
	f := newFollower(r.status, c, gangs, false)
	f.program = r.program
	f.downloads = r.output != ""
	f.selectLogs(gangs)
	ended, err := f.follow(ctx)
	if ctx.Err() != nil {
		return r.cancel(c, gangs[0])
	}
	if err != nil {
		f.goesOn()
		return r.status.fail(ctx, err)
	}
	return r.conclude(ctx, c, ended)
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
func (r *runner) conclude(ctx context.Context, c *client.Client, ended []client.Gang) int {
	code := exitOK
	for _, g := range ended {
		if g.State != client.Succeeded {
			code = programExitCode(ctx, c, g)
			break
		}
	}
	if r.output == "" {
		return code
	}
	if err := r.download(ctx, c, ended); err != nil {
		return max(code, r.status.fail(ctx, err))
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

// cancel ends the gang, or its whole array, after Ctrl-C. A second Ctrl-C gives up.
func (r *runner) cancel(c *client.Client, g client.Gang) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, cancelTimeout)
	defer cancel()
	id := groupID(g)
	switch err := r.requestCancel(ctx, c, g); {
	case client.ErrorCode(err) == client.CodeEnded:
		fmt.Fprintf(r.status.err, "\n==> %s had already ended. To check it: gangd status %[1]s\n", id)
	case err != nil:
		fmt.Fprintf(r.status.err, "\nError: %s may still be running: %s\nTo cancel it: gangd cancel %[1]s\n", id, clean(errors.Join(err, ctx.Err()).Error()))
	default:
		fmt.Fprintf(r.status.err, "\n==> %s cancelled\n", id)
		r.suggestAfterCancel(ctx, c, g)
	}
	return exitInterrupted
}

// suggestAfterCancel prints the commands for what a cancelled gang has left, if it ever started.
func (r *runner) suggestAfterCancel(ctx context.Context, c *client.Client, g client.Gang) {
	now, err := c.Gang(ctx, g.ID)
	if err != nil || now.Attempt == 0 {
		return
	}
	fmt.Fprintf(r.status.err, "    download  gangd download -partial %s PATH\n", groupID(g))
	if g.Array == nil && now.LatestCheckpoint() != nil {
		fmt.Fprintf(r.status.err, "    resume    gangd rerun -resume %s\n", g.ID)
	}
}

// requestCancel keeps the checkpoint of a gang that has one, because Ctrl-C is easy to press after days of training.
func (r *runner) requestCancel(ctx context.Context, c *client.Client, g client.Gang) (err error) {
	switch {
	case g.Array != nil:
		_, err = c.CancelArray(ctx, g.Array.ID)
	case r.options.Checkpoint:
		_, err = c.SaveAndCancel(ctx, g.ID, client.StopRequest{Force: true, TimeoutMillis: 1})
	default:
		_, err = c.Cancel(ctx, g.ID)
	}
	return err
}

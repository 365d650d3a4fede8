package command

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/runfile"
	"github.com/gangd/gangd/internal/retry"
)

// foregroundPollInterval is how often a command in the background checks whether it has the terminal.
const foregroundPollInterval = 200 * time.Millisecond

// attach waits for a gang that holds GPUs for a terminal, and runs argv in that terminal.
func (cmd *RunCommand) attach(ctx context.Context, c *client.Client, g client.Gang, argv []string) int {
	ended, err := cmd.awaitStart(ctx, c, g)
	switch {
	case ctx.Err() != nil:
		return exitInterrupted
	case err != nil:
		return cmd.abandon(ctx, c, g, err)
	case ended != nil:
		return cmd.conclude(ctx, c, ended)
	}

	fmt.Fprintf(cmd.status.err, "==> The gang ends when %s exits, or after %s (-max-run)\n", clean(argv[0]), duration(g.Spec.MaxRun))
	if cmd.awaitForeground(ctx) != nil {
		return exitInterrupted
	}
	code, err := cmd.program.exec(ctx, c, g.ID, runfile.SessionCommand(argv), execOptions{stdin: true, tty: true, escape: "~"})
	if ctx.Err() != nil {
		return exitInterrupted
	}
	if err != nil {
		return cmd.abandon(ctx, c, g, err)
	}

	// The gang ends by itself now, and stores what was written in the terminal.
	final, err := c.Wait(ctx, g.ID)
	if err != nil {
		return max(code, cmd.status.fail(ctx, err))
	}
	if code != exitOK {
		final.Why = fmt.Sprintf("%s exited with code %d", argv[0], code) // not the holder's exit
	}
	f := newFollower(cmd.status, c, nil, false)
	f.program = cmd.program
	f.downloads = cmd.output != ""
	f.selectLogs([]client.Gang{final}) // the terminal has shown all there is
	f.conclude(final)
	if outcome := cmd.conclude(ctx, c, []client.Gang{final}); code == exitOK {
		return outcome
	}
	return code
}

// awaitStart shows why the gang waits, and returns when it runs. If it ends first, it is returned.
func (cmd *RunCommand) awaitStart(ctx context.Context, c *client.Client, g client.Gang) (ended []client.Gang, err error) {
	waiting, started := context.WithCancel(ctx)
	defer started()
	go func() {
		// The follower reports errors.
		_, _ = c.Watch(waiting, g.ID, func(u client.Update) {
			if u.Gang != nil && u.Gang.State == client.Running {
				started()
			}
		})
	}()
	ended, err = newFollower(cmd.status, c, []client.Gang{g}, false).follow(waiting)
	if waiting.Err() != nil {
		return nil, nil
	}
	return ended, err
}

// awaitForeground waits while the command is in a background process group, as under timeout(1) in a script.
// Using the terminal there would stop the process, and a stopped process cannot cancel its gang.
func (cmd *RunCommand) awaitForeground(ctx context.Context) error {
	in := terminalFile(cmd.program.in)
	for in != nil {
		foreground, err := unix.IoctlGetInt(int(in.Fd()), unix.TIOCGPGRP)
		if err != nil || foreground == unix.Getpgrp() { // only the controlling terminal has a foreground
			break
		}
		if err := retry.Sleep(ctx, foregroundPollInterval); err != nil {
			return err
		}
	}
	return nil
}

// abandon cancels a gang whose terminal is lost, because a new attempt would have none.
func (cmd *RunCommand) abandon(ctx context.Context, c *client.Client, g client.Gang, cause error) int {
	if now, err := c.Gang(ctx, g.ID); err == nil && now.Why != "" && now.State != client.Running {
		cause = fmt.Errorf("the terminal has closed: %s", now.Why)
	}
	if _, err := c.Cancel(ctx, g.ID); err != nil && client.ErrorCode(err) != client.CodeEnded {
		cmd.warn("%s was not cancelled, but ends by itself without a terminal: %v", g.ID, err)
	}
	code := cmd.status.fail(ctx, cause)
	fmt.Fprintf(cmd.status.err, "To fetch what it wrote: gangd download -partial %s PATH\n", g.ID)
	return code
}

package run

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/execsession"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/follow"
	"github.com/gangd/gangd/internal/command/internal/runfile"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/retry"
)

// foregroundPollInterval is how often a command in the background checks whether it has the terminal.
const foregroundPollInterval = 200 * time.Millisecond

// attach waits for a gang that holds GPUs for a terminal, and runs argv in that terminal.
func (cmd *Command) attach(ctx context.Context, c *client.Client, g client.Gang, argv []string) int {
	ended, err := cmd.awaitStart(ctx, c, g)
	switch {
	case ctx.Err() != nil:
		return exit.Interrupted
	case err != nil:
		return cmd.abandon(ctx, c, g, err)
	case ended != nil:
		return cmd.finish(ctx, c, ended)
	}

	fmt.Fprintf(cmd.status.Err, "==> The gang ends when %s exits, or after %s (-max-run)\n", display.Clean(argv[0]), display.Duration(g.Spec.MaxRun))
	if o := g.Spec.Overrides; o != nil && o.Setup != "" {
		fmt.Fprintf(cmd.status.Err, "==> It starts after the setup. To watch that: gangd logs -f %s\n", g.ID)
	}
	if cmd.awaitForeground(ctx) != nil {
		return exit.Interrupted
	}
	code, err := execsession.Run(ctx, cmd.program, c, g.ID, runfile.SessionCommand(argv), execsession.Options{Stdin: true, TTY: true, Escape: "~"})
	if ctx.Err() != nil {
		return exit.Interrupted
	}
	if err != nil {
		return cmd.abandon(ctx, c, g, err)
	}

	// The gang ends by itself now, and stores what was written in the terminal.
	final, err := c.Wait(ctx, g.ID)
	if err != nil {
		return max(code, cmdline.Fail(ctx, cmd.status, err))
	}
	if code != exit.OK {
		final.Why = fmt.Sprintf("%s exited with code %d", argv[0], code) // instead of the exit of the script that held the GPUs
	}
	f := follow.New(cmd.status, c, nil, false)
	f.Program = cmd.program
	f.Downloads = cmd.output != ""
	f.SelectLogs([]client.Gang{final}) // the terminal has already shown all output
	f.PrintOutcome(final)
	if outcome := cmd.finish(ctx, c, []client.Gang{final}); code == exit.OK {
		return outcome
	}
	return code
}

// awaitStart shows why the gang waits, and returns nil once it runs. If the gang ends first, it returns the gang.
func (cmd *Command) awaitStart(ctx context.Context, c *client.Client, g client.Gang) (ended []client.Gang, err error) {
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
	ended, err = follow.New(cmd.status, c, []client.Gang{g}, false).Run(waiting)
	if waiting.Err() != nil {
		return nil, nil
	}
	return ended, err
}

// awaitForeground waits while the command is in a background process group, as under timeout(1) in a script.
// Using the terminal there would stop the process, and a stopped process cannot cancel its gang.
func (cmd *Command) awaitForeground(ctx context.Context) error {
	in := terminal.File(cmd.program.In)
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
func (cmd *Command) abandon(ctx context.Context, c *client.Client, g client.Gang, cause error) int {
	if current, err := c.Gang(ctx, g.ID); err == nil && current.Why != "" && current.State != client.Running {
		cause = fmt.Errorf("the terminal has closed: %s", current.Why)
	}
	if _, err := c.Cancel(ctx, g.ID); err != nil && client.ErrorCode(err) != client.CodeEnded {
		cmd.status.Warn("%s was not cancelled, but ends by itself without a terminal: %v", g.ID, err)
	}
	code := cmdline.Fail(ctx, cmd.status, cause)
	fmt.Fprintf(cmd.status.Err, "To fetch what it wrote: gangd download -partial %s PATH\n", g.ID)
	return code
}

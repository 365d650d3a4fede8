package command

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/retry"
)

const (
	// cancelTimeout bounds how long an interrupted command waits for the agent. It outlasts a restart or a failover.
	cancelTimeout = time.Minute
	// cancelRetryInterval is the pause after a request that the agent could not serve.
	cancelRetryInterval = 500 * time.Millisecond
	// repeatedSignalWindow is the time in which further signals are copies of the first.
	// timeout(1), for example, signals its child and then its process group.
	repeatedSignalWindow = time.Second
	// unwindTimeout bounds the wait for interrupted work, which may be blocked on a pipe that is not being read.
	unwindTimeout = 3 * time.Second
)

// outlastInterrupt returns a context that ends cancelTimeout after ctx, or when the user presses Ctrl-C again.
// A further SIGTERM does not end it.
func outlastInterrupt(ctx context.Context) (context.Context, context.CancelFunc) {
	lasting, giveUp := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		defer giveUp()
		if retry.Sleep(lasting, repeatedSignalWindow) != nil {
			return
		}
		impatient, stop := signal.NotifyContext(lasting, os.Interrupt)
		defer stop()
		_ = retry.Sleep(impatient, cancelTimeout) // it gives up either way
	})
	return lasting, func() {
		stop()
		giveUp()
	}
}

// cancelOnInterrupt returns the exit code of work. If ctx ends first, it cancels the gang, or its whole array,
// whatever work is doing. Nothing is printed before the request is under way, because that could block too.
func (cmd *RunCommand) cancelOnInterrupt(ctx context.Context, c *client.Client, g client.Gang, work func() int) int {
	worked := make(chan struct{})
	var code int
	go func() {
		defer close(worked)
		code = work()
	}()
	select {
	case <-worked:
	case <-ctx.Done():
	}
	if ctx.Err() == nil {
		return code
	}

	lasting, release := outlastInterrupt(ctx)
	defer release()
	outcome := make(chan error, 1)
	go func() { outcome <- cmd.cancel(lasting, c, g) }()
	select {
	case <-worked:
	case <-time.After(unwindTimeout):
	}
	var err error
	select {
	case err = <-outcome:
	case <-time.After(repeatedSignalWindow):
		fmt.Fprintf(cmd.status.err, "\n==> waiting for the agent to cancel %s. To give up, press Ctrl-C\n", groupID(g))
		err = <-outcome
	}
	cmd.reportCancel(lasting, c, g, err)
	return exitInterrupted
}

// cancel repeats its request until the agent has answered it, or ctx ends.
func (cmd *RunCommand) cancel(ctx context.Context, c *client.Client, g client.Gang) error {
	for {
		err := requestCancel(ctx, c, g)
		if err == nil || !isOutage(err) || retry.Sleep(ctx, cancelRetryInterval) != nil {
			return err
		}
	}
}

func (cmd *RunCommand) reportCancel(ctx context.Context, c *client.Client, g client.Gang, err error) {
	id := groupID(g)
	if errors.Is(err, context.Canceled) {
		err = errors.New("the agent has not answered")
	}
	switch {
	case client.ErrorCode(err) == client.CodeEnded:
		cmd.reportEnded(ctx, c, g)
	case err != nil:
		fmt.Fprintf(cmd.status.err, "\nError: %s may still be running: %s\nTo cancel it: gangd cancel %[1]s\n", id, clean(err.Error()))
	default:
		fmt.Fprintf(cmd.status.err, "\n==> %s cancelled\n", id)
		cmd.suggestAfterCancel(ctx, c, g)
	}
}

// reportEnded follows a cancel that came too late.
func (cmd *RunCommand) reportEnded(ctx context.Context, c *client.Client, g client.Gang) {
	now, err := c.Gang(ctx, g.ID)
	if err != nil || g.Array != nil || now.State != client.Finishing {
		fmt.Fprintf(cmd.status.err, "\n==> %s had already ended. To check it: gangd status %[1]s\n", groupID(g))
		return
	}
	fmt.Fprintf(cmd.status.err, "\n==> %s has done its work, and holds no GPUs. The upload of its files continues\n", g.ID)
	fmt.Fprintf(cmd.status.err, "    download  gangd download %s PATH\n", g.ID)
}

// suggestAfterCancel prints the commands for what a cancelled gang has left, if it ever started.
func (cmd *RunCommand) suggestAfterCancel(ctx context.Context, c *client.Client, g client.Gang) {
	now, err := c.Gang(ctx, g.ID)
	if err != nil || now.Attempt == 0 {
		return
	}
	fmt.Fprintf(cmd.status.err, "    download  gangd download -partial %s PATH\n", groupID(g))
	if g.Array == nil && now.LatestCheckpoint() != nil {
		fmt.Fprintf(cmd.status.err, "    resume    gangd rerun -resume %s\n", g.ID)
	}
}

func requestCancel(ctx context.Context, c *client.Client, g client.Gang) (err error) {
	if g.Array != nil {
		_, err = c.CancelArray(ctx, g.Array.ID)
	} else {
		_, err = c.Cancel(ctx, g.ID)
	}
	return err
}

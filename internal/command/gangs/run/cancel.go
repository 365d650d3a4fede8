package run

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/connect"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/retry"
)

const (
	// cancelTimeout limits how long an interrupted command waits for the agent. It is longer than a restart or a
	// failover.
	cancelTimeout = time.Minute
	// cancelRetryInterval is the pause after a request that the agent could not serve.
	cancelRetryInterval = 500 * time.Millisecond
	// repeatedSignalWindow is the time in which further signals count as duplicates of the first. timeout(1), for
	// example, signals its child and then its process group.
	repeatedSignalWindow = time.Second
	// unwindTimeout limits the wait for interrupted work, which may be blocked on a pipe that is not being read.
	unwindTimeout = 3 * time.Second
)

// withInterruptGrace returns a context that ends cancelTimeout after ctx, or when the user presses Ctrl-C again.
// A further SIGTERM does not end it.
func withInterruptGrace(ctx context.Context) (context.Context, context.CancelFunc) {
	grace, giveUp := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		defer giveUp()
		if retry.Sleep(grace, repeatedSignalWindow) != nil {
			return
		}
		secondSignal, stop := signal.NotifyContext(grace, os.Interrupt)
		defer stop()
		_ = retry.Sleep(secondSignal, cancelTimeout) // it gives up either way
	})
	return grace, func() {
		stop()
		giveUp()
	}
}

// cancelOnInterrupt runs work, and returns its exit code. If ctx ends first, it cancels the gang, or the gang's whole
// array, even if work is blocked. It prints nothing until it has started the request to cancel, because printing
// could block too.
func (cmd *Command) cancelOnInterrupt(ctx context.Context, c *client.Client, g client.Gang, work func() int) int {
	workDone := make(chan struct{})
	var code int
	go func() {
		defer close(workDone)
		code = work()
	}()
	select {
	case <-workDone:
	case <-ctx.Done():
	}
	if ctx.Err() == nil {
		return code
	}

	grace, release := withInterruptGrace(ctx)
	defer release()
	outcome := make(chan error, 1)
	go func() { outcome <- cmd.cancel(grace, c, g) }()
	select {
	case <-workDone:
	case <-time.After(unwindTimeout):
	}
	var err error
	select {
	case err = <-outcome:
	case <-time.After(repeatedSignalWindow):
		fmt.Fprintf(cmd.status.Err, "\n==> waiting for the agent to cancel %s. To give up, press Ctrl-C\n", view.GroupID(g))
		err = <-outcome
	}
	cmd.reportCancel(grace, c, g, err)
	return exit.Interrupted
}

// cancel repeats the cancel request until the agent responds, or ctx ends.
func (cmd *Command) cancel(ctx context.Context, c *client.Client, g client.Gang) error {
	for {
		err := requestCancel(ctx, c, g)
		if err == nil || !connect.IsOutage(err) || retry.Sleep(ctx, cancelRetryInterval) != nil {
			return err
		}
	}
}

func (cmd *Command) reportCancel(ctx context.Context, c *client.Client, g client.Gang, err error) {
	id := view.GroupID(g)
	if errors.Is(err, context.Canceled) {
		err = errors.New("the agent has not answered")
	}
	switch {
	case client.ErrorCode(err) == client.CodeEnded:
		cmd.reportEnded(ctx, c, g)
	case err != nil:
		fmt.Fprintf(cmd.status.Err, "\nError: %s may still be running: %s\nTo cancel it: gangd cancel %[1]s\n", id, display.Clean(err.Error()))
	default:
		fmt.Fprintf(cmd.status.Err, "\n==> %s cancelled\n", id)
		cmd.suggestAfterCancel(ctx, c, g)
	}
}

// reportEnded reports that the gang had finished its work before the cancel request arrived.
func (cmd *Command) reportEnded(ctx context.Context, c *client.Client, g client.Gang) {
	current, err := c.Gang(ctx, g.ID)
	if err != nil || g.Array != nil || current.State != client.Finishing {
		fmt.Fprintf(cmd.status.Err, "\n==> %s had already ended. To check it: gangd status %[1]s\n", view.GroupID(g))
		return
	}
	fmt.Fprintf(cmd.status.Err, "\n==> %s has done its work, and holds no GPUs. The upload of its files continues\n", g.ID)
	fmt.Fprintf(cmd.status.Err, "    download  gangd download %s PATH\n", g.ID)
}

// suggestAfterCancel prints the commands that download or resume a cancelled gang's work, if the gang ever started.
func (cmd *Command) suggestAfterCancel(ctx context.Context, c *client.Client, g client.Gang) {
	current, err := c.Gang(ctx, g.ID)
	if err != nil || current.Attempt == 0 {
		return
	}
	fmt.Fprintf(cmd.status.Err, "    download  gangd download -partial %s PATH\n", view.GroupID(g))
	if g.Array == nil && current.LatestCheckpoint() != nil {
		fmt.Fprintf(cmd.status.Err, "    resume    gangd rerun -resume %s\n", g.ID)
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

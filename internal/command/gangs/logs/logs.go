// Package logs implements "gangd logs". Package logstream follows and prints the lines.
package logs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"strconv"
	"sync"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/follow"
	"github.com/gangd/gangd/internal/command/internal/logstream"
	"github.com/gangd/gangd/internal/command/internal/lookup"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// Command implements "gangd logs".
type Command struct {
	query                               client.LogQuery
	follow, failure, timestamps, asJSON bool
}

// Describe returns the command's name and help text.
func (*Command) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "logs",
		Arguments: " ID",
		ShowsOnly: true,
		Synopsis:  "Show the output of a gang's ranks",
		Text: "Prints the stdout and stderr of all ranks in time order, during the run and after it.\n" +
			"An array selects all of its elements, and each line then starts with its element's ID.\n" +
			"Exits with 1 if lines are missing. See \"gangd help ids\" for the forms of ID.",
	}
}

// Flags declares the command's options.
func (cmd *Command) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	flags.BoolVar(&cmd.follow, "f", false, "Keep printing new lines until the gang, or the selected attempt, ends.")
	flags.BoolVar(&cmd.failure, "failure", false, "Print only the traceback of the rank that failed first.")
	flags.BoolVar(&cmd.timestamps, "t", false, "Print the time of each line.")
	flags.BoolVar(&cmd.asJSON, "json", false, "Print one JSON object per line.")
	flags.IntVar(&cmd.query.Attempt, "attempt", 0, "Show attempt `N`, counting from 1, instead of the latest.")
	flags.Func("rank", "Show only rank `N`. With processes = \"node\", a rank is a node's launcher with all of\nits workers.", func(value string) error {
		rank, err := strconv.Atoi(value)
		if err != nil || rank < 0 {
			return errors.New("must be a non-negative integer")
		}
		cmd.query.Rank = &rank
		return nil
	})
	flags.Func("tail", "Start at the last `N` finished lines of the gang, or of each element of an array.", func(value string) error {
		lines, err := strconv.Atoi(value)
		if err != nil || lines < 0 || lines > ganginfo.MaxLogTail {
			return fmt.Errorf("must be an integer from 0 to %d", ganginfo.MaxLogTail)
		}
		cmd.query.Tail = &lines
		return nil
	})
}

// Check validates the options and arguments.
func (cmd *Command) Check(args []string) error {
	switch {
	case len(args) != 1:
		return errors.New("logs takes one ID")
	case cmd.query.Attempt < 0:
		return errors.New("-attempt counts from 1")
	case cmd.failure && (cmd.follow || cmd.query.Rank != nil || cmd.query.Tail != nil):
		return errors.New("-failure cannot be combined with -f, -rank or -tail")
	}
	return nil
}

// Run executes the command, and returns its exit code.
func (cmd *Command) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	err := cmd.show(ctx, t, c, args[0])
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	return exit.OK
}

func (cmd *Command) show(ctx context.Context, t *terminal.Terminal, c *client.Client, arg string) error {
	found, err := lookup.Find(ctx, t, c, arg, lookup.ToShow)
	switch {
	case err != nil:
		return err
	case found.Array == nil && found.NoSingleGang != nil:
		return found.NoSingleGang
	case !cmd.failure:
		return cmd.printLogs(ctx, t, c, found)
	case found.Array != nil:
		return cmd.printArrayFailures(ctx, t, c, *found.Array)
	}
	return cmd.printFailure(ctx, t, c, found.ID)
}

// printLogs prints the logs of a gang, or of the elements of an array.
func (cmd *Command) printLogs(ctx context.Context, t *terminal.Terminal, c *client.Client, target lookup.Target) error {
	style := logstream.Style{Gangs: target.Array != nil, Timestamps: cmd.timestamps, JSON: cmd.asJSON, Attempts: cmd.query.Attempt == 0 && !cmd.asJSON}
	printer := logstream.NewPrinter(t, t.Out, t.Out, t.Err, style)
	var err error
	if cmd.follow {
		err = followLogs(ctx, t, c, target, cmd.query, &printer)
	} else {
		err = readLogs(ctx, c, target, cmd.query, &printer)
	}
	if err := cmp.Or(err, printer.Finish(), printer.MissingLines()); err != nil {
		return err
	}
	wantsNone := cmd.query.Tail != nil && *cmd.query.Tail == 0
	if !printer.Printed && !cmd.asJSON && !wantsNone {
		fmt.Fprintln(t.Err, "No log lines: nothing was printed, or the logs have expired or were deleted.")
		if cmd.query.Attempt == 0 {
			fmt.Fprintln(t.Err, "If the gang has restarted, use -attempt for an earlier attempt.")
		}
	}
	return nil
}

// startedGangs returns the gang itself, or the elements of an array that have had the attempt. Attempt 0 means any.
func startedGangs(target lookup.Target, attempt int) []string {
	if target.Array == nil {
		return []string{target.ID}
	}
	var ids []string
	for _, g := range target.Array.Gangs {
		if logstream.HasAttempt(g, attempt) {
			ids = append(ids, g.ID)
		}
	}
	return ids
}

// readLogs prints what has been logged so far, one gang after another.
func readLogs(ctx context.Context, c *client.Client, target lookup.Target, query client.LogQuery, printer *logstream.Printer) error {
	for _, id := range startedGangs(target, query.Attempt) {
		for q, more := query, true; more; {
			page, err := c.LogPage(ctx, id, q)
			if err != nil {
				return err
			}
			q.Cursor = page.Cursor
			more = page.More
			page.Complete = !more // no later page will finish its lines
			if err := printer.Print(id, page); err != nil {
				return err
			}
		}
	}
	return nil
}

// followLogs prints the logs as they grow, until they are complete.
func followLogs(ctx context.Context, t *terminal.Terminal, c *client.Client, target lookup.Target, query client.LogQuery, printer *logstream.Printer) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var printing sync.Mutex
	deliver := func(p logstream.Delivery) {
		printing.Lock()
		defer printing.Unlock()
		if p.Err == nil {
			p.Err = printer.Print(p.Gang, p.Page)
			printer.Draw()
		}
		if p.Err != nil {
			stop(p.Err)
		}
	}
	streams := logstream.NewStreams(c, logstream.NewLimits(), query)
	if target.Array == nil {
		streams.StartNow(ctx, target.ID, deliver)
		// The watch only lets the stream skip its last polling delay when the gang ends. The logs are complete
		// without it, so its error is ignored.
		go c.Watch(ctx, target.ID, func(u client.Update) {
			if u.Gang != nil {
				streams.Observe(*u.Gang)
			}
		})
	} else {
		for _, g := range target.Array.Gangs {
			streams.Start(ctx, g, deliver)
		}
		go follow.PollArray(ctx, t, c, target.Array.ID, func(a *client.Array, err error) {
			if err != nil {
				stop(err)
				return
			}
			streams.Observe(a.Gangs...)
		})
	}
	streams.Wait()
	return context.Cause(ctx)
}

// printArrayFailures prints the failure of each element that has had one.
func (cmd *Command) printArrayFailures(ctx context.Context, t *terminal.Terminal, c *client.Client, a client.Array) error {
	found := false
	for _, g := range a.Gangs {
		if !logstream.HasAttempt(g, cmd.query.Attempt) || g.State != client.Failed && g.Failures == 0 {
			continue
		}
		err := cmd.printFailure(ctx, t, c, g.ID)
		if client.ErrorCode(err) == client.CodeNoFailure {
			continue
		}
		if err != nil {
			return err
		}
		found = true
	}
	if !found {
		return fmt.Errorf("the stored logs of array %s record no failed rank", a.ID)
	}
	return nil
}

func (cmd *Command) printFailure(ctx context.Context, t *terminal.Terminal, c *client.Client, id string) error {
	f, err := c.Failure(ctx, id, cmd.query.Attempt)
	if err != nil {
		return err
	}
	if cmd.asJSON {
		return json.NewEncoder(t.Out).Encode(struct {
			Gang string `json:"gang"`
			client.RankFailure
		}{id, f})
	}
	_, err = fmt.Fprintln(t.Out, logstream.FormatFailure(id, f))
	return err
}

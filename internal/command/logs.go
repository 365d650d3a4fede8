package command

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// LogsCommand implements "gangd logs".
type LogsCommand struct {
	query                               client.LogQuery
	follow, failure, timestamps, asJSON bool
}

// Describe returns the command's name and help text.
func (*LogsCommand) Describe() Description {
	return Description{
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
func (cmd *LogsCommand) Flags(_ *terminal, flags *flag.FlagSet) {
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
		if err != nil || lines < 0 || lines > gang.MaxLogTail {
			return fmt.Errorf("must be an integer from 0 to %d", gang.MaxLogTail)
		}
		cmd.query.Tail = &lines
		return nil
	})
}

// Check validates the options and arguments.
func (cmd *LogsCommand) Check(args []string) error {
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
func (cmd *LogsCommand) Run(ctx context.Context, t *terminal, c *client.Client, args []string) int {
	err := t.logs(ctx, c, args[0], cmd)
	if err != nil {
		return t.fail(ctx, err)
	}
	return exitOK
}

func (t *terminal) logs(ctx context.Context, c *client.Client, arg string, cmd *LogsCommand) error {
	found, err := t.lookup(ctx, c, arg, toShow)
	switch {
	case err != nil:
		return err
	case found.array == nil && found.unclear != nil:
		return found.unclear
	case !cmd.failure:
		return t.printLogs(ctx, c, found, cmd)
	case found.array != nil:
		return t.printArrayFailures(ctx, c, *found.array, cmd)
	}
	return t.printFailure(ctx, c, found.id, cmd)
}

// printLogs prints the logs of a gang, or of the elements of an array.
func (t *terminal) printLogs(ctx context.Context, c *client.Client, of target, cmd *LogsCommand) error {
	style := logStyle{gangs: of.array != nil, timestamps: cmd.timestamps, asJSON: cmd.asJSON, attempts: cmd.query.Attempt == 0 && !cmd.asJSON}
	printer := newLogPrinter(t, t.out, t.out, t.err, style)
	var err error
	if cmd.follow {
		err = t.followLogs(ctx, c, of, cmd.query, &printer)
	} else {
		err = readLogs(ctx, c, of, cmd.query, &printer)
	}
	if err := cmp.Or(err, printer.finish(), printer.missingLines()); err != nil {
		return err
	}
	wantsNone := cmd.query.Tail != nil && *cmd.query.Tail == 0
	if !printer.printed && !cmd.asJSON && !wantsNone {
		fmt.Fprintln(t.err, "No log lines: nothing was printed, or the logs have expired or were deleted.")
		if cmd.query.Attempt == 0 {
			fmt.Fprintln(t.err, "If the gang has restarted, use -attempt for an earlier attempt.")
		}
	}
	return nil
}

// startedGangs returns the gang itself, or the elements of an array that have had the attempt. Attempt 0 means any.
func startedGangs(of target, attempt int) []string {
	if of.array == nil {
		return []string{of.id}
	}
	var ids []string
	for _, g := range of.array.Gangs {
		if hasAttempt(g, attempt) {
			ids = append(ids, g.ID)
		}
	}
	return ids
}

// readLogs prints what has been logged so far, one gang after another.
func readLogs(ctx context.Context, c *client.Client, of target, query client.LogQuery, printer *logPrinter) error {
	for _, id := range startedGangs(of, query.Attempt) {
		for q, more := query, true; more; {
			page, err := c.LogPage(ctx, id, q)
			if err != nil {
				return err
			}
			q.Cursor, more = page.Cursor, page.More
			page.Complete = !more // no later page will finish its lines
			if err := printer.print(id, page); err != nil {
				return err
			}
		}
	}
	return nil
}

// followLogs prints the logs as they grow, until they are complete.
func (t *terminal) followLogs(ctx context.Context, c *client.Client, of target, query client.LogQuery, printer *logPrinter) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var printing sync.Mutex
	deliver := func(p logDelivery) {
		printing.Lock()
		defer printing.Unlock()
		if p.err == nil {
			p.err = printer.print(p.gang, p.page)
			printer.draw()
		}
		if p.err != nil {
			stop(p.err)
		}
	}
	streams := newLogStreams(c, newLogLimits(), query)
	if of.array == nil {
		streams.startNow(ctx, of.id, deliver)
		// The watch only saves the last wait between two pages, so its error does not matter.
		go c.Watch(ctx, of.id, func(u client.Update) {
			if u.Gang != nil {
				streams.observe(*u.Gang)
			}
		})
	} else {
		for _, g := range of.array.Gangs {
			streams.start(ctx, g, deliver)
		}
		go (&follower{t: t, c: c}).pollArray(ctx, of.array.ID, func(u update) {
			if u.err != nil {
				stop(u.err)
				return
			}
			streams.observe(u.array.Gangs...)
		})
	}
	streams.wait()
	return context.Cause(ctx)
}

// printArrayFailures prints the failure of each element that has had one.
func (t *terminal) printArrayFailures(ctx context.Context, c *client.Client, a client.Array, cmd *LogsCommand) error {
	found := false
	for _, g := range a.Gangs {
		if !hasAttempt(g, cmd.query.Attempt) || g.State != client.Failed && g.Failures == 0 {
			continue
		}
		err := t.printFailure(ctx, c, g.ID, cmd)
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

func (t *terminal) printFailure(ctx context.Context, c *client.Client, id string, cmd *LogsCommand) error {
	f, err := c.Failure(ctx, id, cmd.query.Attempt)
	if err != nil {
		return err
	}
	if cmd.asJSON {
		return json.NewEncoder(t.out).Encode(struct {
			Gang string `json:"gang"`
			client.RankFailure
		}{id, f})
	}
	_, err = fmt.Fprintln(t.out, formatFailure(id, f))
	return err
}

func formatFailure(id string, f client.RankFailure) string {
	heading := strings.TrimSpace(fmt.Sprintf("Attempt %d of %s failed, starting with rank %d: %s", f.Attempt, id, f.Rank, f.Message))
	return strings.ReplaceAll(cleanLines(strings.Join(append([]string{heading}, f.Traceback...), "\n")), "\n", "\n  ")
}

// failureFormat renders the failure of a gang's attempt.
type failureFormat func(id string, f client.RankFailure) string

// showTraceback adds the last failure to the report of a gang that has had one.
func (t *terminal) showTraceback(ctx context.Context, c *client.Client, g client.Gang, format failureFormat) {
	if text := traceback(ctx, c, g, format); text != "" {
		t.section("Last failure", text)
	}
}

// hasFailed reports whether a gang has ended in failure, or is being retried.
func hasFailed(g client.Gang) bool {
	return g.State == client.Failed || g.Failures > 0 && !g.State.Terminal()
}

// traceback describes the first failure of a gang's last finished attempt. A report stands without it, so errors give "".
func traceback(ctx context.Context, c *client.Client, g client.Gang, format failureFormat) string {
	if !hasFailed(g) {
		return ""
	}
	if n := len(g.Attempts); !g.State.Terminal() && n > 0 && g.Attempts[n-1].Failure == "node_lost" {
		return "" // no rank is at fault, and the request would wait for the lost node's logs
	}
	if f, err := c.Failure(ctx, g.ID, 0); err == nil && len(f.Traceback) > 0 {
		return format(g.ID, f)
	}
	return ""
}

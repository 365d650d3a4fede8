package command

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/gangd/gangd/gangd/client"
)

type logOptions struct {
	query                               client.LogQuery
	follow, failure, timestamps, asJSON bool
}

func logsCommand(t *terminal) *command {
	flags := newFlags("logs")
	var o logOptions
	flags.BoolVar(&o.follow, "f", false, "Keep printing new lines until the gang, or the selected attempt, ends.")
	flags.BoolVar(&o.failure, "failure", false, "Print only the traceback of the rank that failed first.")
	flags.BoolVar(&o.timestamps, "t", false, "Print the time of each line.")
	flags.BoolVar(&o.asJSON, "json", false, "Print one JSON object per line.")
	flags.IntVar(&o.query.Attempt, "attempt", 0, "Show attempt `N`, counting from 1, instead of the latest.")
	flags.Func("rank", "Show only rank `N`. With processes = \"node\", a rank is a node's launcher with all of\nits workers.", func(value string) error {
		rank, err := strconv.Atoi(value)
		if err != nil || rank < 0 {
			return errors.New("must be a non-negative integer")
		}
		o.query.Rank = &rank
		return nil
	})
	return &command{
		name: "logs", arguments: " ID", flags: flags,
		synopsis: "Show the output of a gang's ranks",
		text: "Prints the stdout and stderr of all ranks in time order, during the run and after it.\n" +
			"See \"gangd help ids\" for the forms of ID.",
		check: func(args []string) error {
			switch {
			case len(args) != 1:
				return errors.New("logs takes one ID")
			case o.query.Attempt < 0:
				return errors.New("-attempt counts from 1")
			case o.failure && (o.follow || o.query.Rank != nil):
				return errors.New("-failure cannot be combined with -f or -rank")
			}
			return nil
		},
		action: t.withClient(flags, func(ctx context.Context, c *client.Client, args []string) int {
			id, err := resolveFor(ctx, c, args[0], toRead)
			if err == nil && o.failure {
				err = t.printFailure(ctx, c, id, o)
			} else if err == nil {
				err = t.printLogs(ctx, c, id, o)
			}
			if err != nil {
				return t.fail(ctx, err)
			}
			return exitOK
		}),
	}
}

func (t *terminal) printLogs(ctx context.Context, c *client.Client, id string, o logOptions) error {
	attempt := 0
	for line, err := range c.Logs(ctx, id, o.query, o.follow) {
		if err != nil {
			return err
		}
		if line.Attempt != attempt && line.Attempt > 1 && o.query.Attempt == 0 && !o.asJSON {
			fmt.Fprintf(t.err, "==> attempt %d\n", line.Attempt)
		}
		if attempt = line.Attempt; o.asJSON {
			err = json.NewEncoder(t.out).Encode(line)
		} else {
			_, err = fmt.Fprintln(t.out, formatLogLine(line, o.timestamps))
		}
		if err != nil {
			return err
		}
	}
	if attempt == 0 && !o.asJSON {
		fmt.Fprintln(t.err, "No log lines: nothing was printed, or the logs have expired or were deleted.")
		if o.query.Attempt == 0 {
			fmt.Fprintln(t.err, "If the gang has restarted, use -attempt for an earlier attempt.")
		}
	}
	return nil
}

func formatLogLine(line client.LogLine, timestamps bool) string {
	text := fmt.Sprintf("rank %d | %s", line.Rank, line.Text)
	if line.Kind != client.LogStdout && line.Kind != client.LogStderr {
		text = fmt.Sprintf("gangd  | rank %d %s: %s", line.Rank, line.Kind, line.Text)
	}
	if timestamps {
		text = millis(line.Time).Format("2006-01-02T15:04:05.000Z07:00 ") + text
	}
	return clean(text)
}

func (t *terminal) printFailure(ctx context.Context, c *client.Client, id string, o logOptions) error {
	f, err := c.Failure(ctx, id, o.query.Attempt)
	if err != nil {
		return err
	}
	if o.asJSON {
		return json.NewEncoder(t.out).Encode(f)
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

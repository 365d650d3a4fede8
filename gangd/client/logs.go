package client

import (
	"context"
	"errors"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/cenkalti/backoff/v5"
)

// LogPollInterval is how long a reader that follows logs should wait before it requests the next page, unless
// LogPage.More is set.
const LogPollInterval = 500 * time.Millisecond

// Kinds of log lines that are a rank's own output. All other kinds are notices from gangd.
const (
	LogStdout = "stdout"
	LogStderr = "stderr"
)

// LogLine is one line of a rank's output, or a notice about the rank.
type LogLine struct {
	Time    int64  `json:"time_ms" jsonschema:"When the line was read, in Unix milliseconds by the node's clock"`
	Attempt int    `json:"attempt" jsonschema:"Attempt number, starting at 1"`
	Rank    int    `json:"rank" jsonschema:"Rank, starting at 0"`
	Kind    string `json:"kind" jsonschema:"stdout or stderr, or a notice from gangd: failed, killed, peer_lost or dropped"`
	Text    string `json:"text" jsonschema:"The line, or the text of the notice"`
	Partial bool   `json:"partial,omitempty" jsonschema:"No newline followed the text: the line was split at 8 KiB, or is not finished, or the output ended without one"`
}

// LogPage is a part of a gang's logs, ordered by time.
type LogPage struct {
	Lines    []LogLine `json:"lines" jsonschema:"Lines in time order"`
	Cursor   string    `json:"cursor" jsonschema:"Pass it with the same rank and attempt to get the next page"`
	More     bool      `json:"more" jsonschema:"Request the next page at once, even if this one is empty"`
	Complete bool      `json:"complete" jsonschema:"No more lines will follow. To follow a gang, poll until this is true"`
	// LinesMissing is set if lines were dropped, other than those of a failed node whose work another attempt repeats.
	// A reader that needs every line should then fail.
	LinesMissing bool `json:"lines_missing,omitempty" jsonschema:"The page has a dropped notice, other than for a failed node whose work another attempt repeats"`
	// Unfinished lines are not part of the sequence that Cursor continues.
	Unfinished []LogLine `json:"unfinished,omitempty" jsonschema:"The current text of lines that ranks are still writing, such as progress bars. Each holds until a later page has a line of the same rank and kind, in either list"`
}

// LogQuery selects lines of a gang's logs.
type LogQuery struct {
	// Attempt counts from 1. If 0, reading starts at the latest attempt and continues with later ones.
	Attempt int
	// Rank is nil for all ranks.
	Rank *int
	// Cursor continues after an earlier page.
	Cursor string
	// Tail, if set, starts at the attempt's last *Tail lines. It has no effect with a Cursor.
	Tail *int
}

func (q LogQuery) path(id, resource string) string {
	values := url.Values{}
	if q.Attempt != 0 {
		values.Set("attempt", strconv.Itoa(q.Attempt))
	}
	if q.Rank != nil {
		values.Set("rank", strconv.Itoa(*q.Rank))
	}
	if q.Cursor != "" {
		values.Set("cursor", q.Cursor)
	} else if q.Tail != nil {
		values.Set("tail", strconv.Itoa(*q.Tail))
	}
	return withQuery("/v1/gangs/"+url.PathEscape(id)+"/"+resource, values)
}

// RankFailure describes the rank that failed first in an attempt.
type RankFailure struct {
	Attempt   int      `json:"attempt" jsonschema:"Attempt number, starting at 1"`
	Rank      int      `json:"rank" jsonschema:"Rank, starting at 0"`
	Time      int64    `json:"time_ms" jsonschema:"In Unix milliseconds by the node's clock"`
	Message   string   `json:"message,omitempty" jsonschema:"How the rank ended; absent if gangd stopped it before it could exit"`
	Traceback []string `json:"traceback" jsonschema:"The rank's traceback, or else the end of its stderr"`
}

// Failure returns the rank that failed first in an attempt; 0 means the latest that has ended. The
// error has CodeNoFailure if the logs record none.
func (c *Client) Failure(ctx context.Context, id string, attempt int) (RankFailure, error) {
	return call[RankFailure](ctx, c, http.MethodGet, LogQuery{Attempt: attempt}.path(id, "failure"), nil)
}

// LogPage returns one page of a gang's logs. It retries through a failover for up to RetryTimeout.
func (c *Client) LogPage(ctx context.Context, id string, q LogQuery) (LogPage, error) {
	return backoff.Retry(ctx, func() (LogPage, error) {
		page, err := call[LogPage](ctx, c, http.MethodGet, q.path(id, "logs"), nil)
		e, answered := errors.AsType[*Error](err)
		// If the agent expects a long outage, the request for the first page fails immediately. A reader that already
		// has a cursor retries until the retry timeout.
		if answered && (e.RetryAfter == 0 || e.RetryAfter > c.retryTimeout && q.Cursor == "") || c.retryTimeout < 0 {
			return page, backoff.Permanent(err)
		}
		return page, err
	}, backoff.WithMaxElapsedTime(c.retryTimeout))
}

// Logs yields the lines that a gang has logged so far. With follow, it continues until the gang, or
// the selected attempt, has ended. An error ends the sequence. For unfinished lines, use LogPage.
func (c *Client) Logs(ctx context.Context, id string, query LogQuery, follow bool) iter.Seq2[LogLine, error] {
	return func(yield func(LogLine, error) bool) {
		for q := query; ; {
			page, err := c.LogPage(ctx, id, q)
			if err != nil {
				yield(LogLine{}, err)
				return
			}
			for _, line := range page.Lines {
				if !yield(line, nil) {
					return
				}
			}
			q.Cursor = page.Cursor
			if page.More {
				continue
			}
			if page.Complete || !follow {
				return
			}
			select {
			case <-time.After(LogPollInterval):
			case <-ctx.Done(): // the next request returns the context's error
			}
		}
	}
}

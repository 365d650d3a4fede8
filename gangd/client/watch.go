package client

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/cenkalti/backoff/v5"
)

// Names of server-sent events. The data of a progress event is a Progress, and
// that of the others a Gang.
const (
	EventStatus   = "status"
	EventProgress = "progress"
	EventDone     = "done"
)

const (
	maxEventBytes = 8 << 20          // fits the status of the largest gang
	maxIdle       = 45 * time.Second // without data on a stream; agents ping every 15 s
	maxOutage     = time.Minute      // without a working stream; longer than a failover
)

var (
	errStreamIdle   = errors.New("event stream timed out")
	errStreamClosed = errors.New("event stream closed by the agent")
)

// Update is a notification from Watch. Exactly one field is set.
type Update struct {
	// Gang is the full status. It is sent first, and again after reconnecting.
	Gang *Gang
	// Progress is sent when nothing else has changed.
	Progress *Progress
	// Reconnecting is the first error of an outage. Watch keeps trying.
	Reconnecting error
}

// Wait blocks until a gang reaches a terminal state, and returns that status. A
// failed or cancelled gang is not an error: check its State.
func (c *Client) Wait(ctx context.Context, id string) (Gang, error) {
	return c.Watch(ctx, id, func(Update) {})
}

// Watch is like Wait, and calls notify on the caller's goroutine for each update.
// It reconnects after a failover, and gives up after a minute without contact.
// Cancelling ctx does not cancel the gang.
func (c *Client) Watch(ctx context.Context, id string, notify func(Update)) (Gang, error) {
	w := watcher{client: c, id: id, notify: notify}
	delay := backoff.NewExponentialBackOff()
	delay.InitialInterval, delay.MaxInterval = 200*time.Millisecond, 2*time.Second
	lastContact, reported := time.Now(), false
	return backoff.Retry(ctx, func() (Gang, error) {
		before := w.lastEventID
		final, err := w.stream(ctx)
		if err == nil || ctx.Err() != nil {
			return final, err
		}
		if w.lastEventID != before {
			lastContact, reported = time.Now(), false
			delay.Reset()
		}
		e, ok := errors.AsType[*Error](err)
		rejected := ok && e.StatusCode < http.StatusInternalServerError && e.RetryAfter == 0
		if rejected || time.Since(lastContact) > maxOutage {
			return final, backoff.Permanent(fmt.Errorf("watch %s: %w", id, err))
		}
		if !reported && !errors.Is(err, errStreamClosed) {
			reported = true
			notify(Update{Reconnecting: err})
		}
		return final, err
	}, backoff.WithBackOff(delay), backoff.WithMaxElapsedTime(0))
}

// watcher holds the state that survives a reconnect.
type watcher struct {
	client      *Client
	id          string
	notify      func(Update)
	lastEventID string
}

// stream reads one connection. It returns an error unless the gang has finished.
func (w *watcher) stream(ctx context.Context) (final Gang, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	idle := time.AfterFunc(maxIdle, func() { cancel(errStreamIdle) })
	defer idle.Stop()
	resp, err := w.client.send(ctx, request{method: http.MethodGet, path: gangPath(w.id) + "/events", lastEventID: w.lastEventID})
	if err == nil {
		defer resp.Body.Close()
		final, err = w.read(timedReader{resp.Body, idle})
	}
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return final, err
}

func (w *watcher) read(r io.Reader) (Gang, error) {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxEventBytes)
	for {
		e, err := nextEvent(lines)
		if err != nil {
			return Gang{}, err
		}
		var u Update
		switch e.name {
		case EventStatus, EventDone:
			u.Gang = new(Gang)
			err = json.Unmarshal(e.data, u.Gang)
		case EventProgress:
			u.Progress = new(Progress)
			err = json.Unmarshal(e.data, u.Progress)
		default:
			continue // added by a later release
		}
		if err != nil {
			return Gang{}, fmt.Errorf("decode event %s: %w", e.id, err)
		}
		if e.id != "" {
			w.lastEventID = e.id
		}
		w.notify(u)
		if e.name == EventDone {
			return *u.Gang, nil
		}
	}
}

// timedReader runs a timer only while a Read blocks, so that a slow callback is
// not mistaken for a silent agent.
type timedReader struct {
	r     io.Reader
	timer *time.Timer
}

func (t timedReader) Read(p []byte) (int, error) {
	t.timer.Reset(maxIdle)
	defer t.timer.Stop()
	return t.r.Read(p)
}

type event struct {
	id, name string
	data     []byte
}

// nextEvent returns the next server-sent event that has data.
func nextEvent(lines *bufio.Scanner) (event, error) {
	var e event
	for lines.Scan() {
		line := lines.Text()
		field, value, _ := strings.Cut(line, ":")
		value = strings.TrimPrefix(value, " ")
		switch {
		case line == "" && len(e.data) > 0:
			return e, nil
		case line == "":
			e = event{}
		case field == "id":
			e.id = value
		case field == "event":
			e.name = value
		case field == "data":
			if e.data = append(e.data, value...); len(e.data) > maxEventBytes {
				return event{}, fmt.Errorf("event exceeds %d bytes", maxEventBytes)
			}
		}
	}
	if err := lines.Err(); err != nil {
		return event{}, err
	}
	return event{}, errStreamClosed
}

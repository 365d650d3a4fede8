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

// Names of server-sent events. In a gang's stream, a progress event carries a
// Progress, and the other events carry a Gang. In a video's stream, every event
// carries a Video.
const (
	EventStatus   = "status"
	EventProgress = "progress"
	EventDone     = "done"
)

const (
	maxEventBytes = 8 << 20          // fits the status of the largest gang
	maxIdle       = 45 * time.Second // longest time without data on a stream; agents ping every 15 s
	maxOutage     = time.Minute      // longest time without a working stream; longer than a failover takes
)

var (
	errStreamIdle   = errors.New("event stream timed out")
	errStreamClosed = errors.New("event stream closed by the agent")
	errNoMoreEvents = errors.New("event stream has already finished")
)

// Update is a notification from Watch. Exactly one field is set.
type Update struct {
	// Gang is the full status. It is sent first, and again after reconnecting.
	Gang *Gang
	// Progress is sent when only the progress has changed.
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
	var last Update
	w := watcher{client: c, path: gangPath(id) + "/events"}
	w.reconnecting = func(err error) { notify(Update{Reconnecting: err}) }
	w.handle = func(e event) (err error) {
		if e.name == EventProgress {
			last = Update{Progress: new(Progress)}
			err = json.Unmarshal(e.data, last.Progress)
		} else {
			last = Update{Gang: new(Gang)}
			err = json.Unmarshal(e.data, last.Gang)
		}
		if err == nil {
			notify(last)
		}
		return err
	}
	if err := w.run(ctx); err != nil {
		return Gang{}, fmt.Errorf("watch %s: %w", id, err)
	}
	return *last.Gang, nil // the last event was a done event, which carries a Gang
}

// watcher follows an event stream across reconnects.
type watcher struct {
	client       *Client
	path         string
	handle       func(event) error
	reconnecting func(error) // called once per outage
	lastEventID  string
}

// run returns nil once a done event has been handled.
func (w *watcher) run(ctx context.Context) error {
	delay := backoff.NewExponentialBackOff()
	delay.InitialInterval = 200 * time.Millisecond
	delay.MaxInterval = 2 * time.Second
	lastContact := time.Now()
	reported := false
	_, err := backoff.Retry(ctx, func() (none struct{}, err error) {
		// A ping counts as contact, because a resumed stream may have no event for hours.
		contact := false
		err = w.stream(ctx, func() { contact = true })
		if err == nil || ctx.Err() != nil {
			return none, err
		}
		if contact {
			lastContact = time.Now()
			reported = false
			delay.Reset()
		}
		e, ok := errors.AsType[*Error](err)
		rejected := ok && e.StatusCode < http.StatusInternalServerError && e.RetryAfter == 0
		if rejected || errors.Is(err, errNoMoreEvents) || time.Since(lastContact) > maxOutage {
			return none, backoff.Permanent(err)
		}
		if !reported && !errors.Is(err, errStreamClosed) {
			reported = true
			w.reconnecting(err)
		}
		return none, err
	}, backoff.WithBackOff(delay), backoff.WithMaxElapsedTime(0))
	return err
}

// stream reads one connection, and calls onContact for each event and ping. It returns an error unless it has handled
// a done event.
func (w *watcher) stream(ctx context.Context, onContact func()) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	idle := time.AfterFunc(maxIdle, func() { cancel(errStreamIdle) })
	defer idle.Stop()
	resp, err := w.client.send(ctx, request{method: http.MethodGet, path: w.path, lastEventID: w.lastEventID})
	if err == nil {
		defer resp.Body.Close()
		if resp.StatusCode == http.StatusNoContent {
			return errNoMoreEvents
		}
		err = w.read(idleTimeoutReader{resp.Body, idle}, onContact)
	}
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return err
}

func (w *watcher) read(r io.Reader, onContact func()) error {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxEventBytes)
	for {
		e, err := nextEvent(lines, onContact)
		if err != nil {
			return err
		}
		if e.name != EventStatus && e.name != EventProgress && e.name != EventDone {
			continue // a later release may add kinds of events
		}
		if err := w.handle(e); err != nil {
			return fmt.Errorf("decode event %s: %w", e.id, err)
		}
		if e.id != "" {
			w.lastEventID = e.id
		}
		if e.name == EventDone {
			return nil
		}
		onContact()
	}
}

// idleTimeoutReader runs a timer only while a Read blocks, so that a slow callback is
// not mistaken for a silent agent.
type idleTimeoutReader struct {
	r     io.Reader
	timer *time.Timer
}

func (t idleTimeoutReader) Read(p []byte) (int, error) {
	t.timer.Reset(maxIdle)
	defer t.timer.Stop()
	return t.r.Read(p)
}

type event struct {
	id, name string
	data     []byte
}

// nextEvent returns the next server-sent event that has data.
func nextEvent(lines *bufio.Scanner, ping func()) (event, error) {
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
		case field == "":
			ping()
		case field == "id":
			e.id = value
		case field == "event":
			e.name = value
		case field == "data":
			e.data = append(e.data, value...)
			if len(e.data) > maxEventBytes {
				return event{}, fmt.Errorf("event exceeds %d bytes", maxEventBytes)
			}
		}
	}
	if err := lines.Err(); err != nil {
		return event{}, err
	}
	return event{}, errStreamClosed
}

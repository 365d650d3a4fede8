package rest

import (
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Streams holds the settings and state that all of a server's event streams share.
type Streams struct {
	// PingInterval is the time between keep-alive comments.
	PingInterval time.Duration
	// Closing is closed at shutdown, to end the streams. Shutdown would otherwise wait for them.
	Closing chan struct{}
	// Count is the number of open streams.
	Count prometheus.Gauge
}

// EventWriter writes server-sent events.
type EventWriter struct {
	w          http.ResponseWriter
	controller *http.ResponseController
	// ID is the ID of the last event that was sent. The next event gets ID+1.
	ID uint64
}

// NewEventWriter returns a writer whose event IDs continue after lastID, the request's Last-Event-ID.
func NewEventWriter(w http.ResponseWriter, lastID string) *EventWriter {
	id, err := strconv.ParseUint(lastID, 10, 63)
	if err != nil {
		id = 0
	}
	return &EventWriter{w: w, controller: http.NewResponseController(w), ID: id}
}

// Open sends the response's header.
func (e *EventWriter) Open() error {
	e.w.Header().Set("Content-Type", "text/event-stream")
	e.w.Header().Set("Cache-Control", "no-store")
	e.w.Header().Set("X-Accel-Buffering", "no")
	return e.send("retry: 1000\n\n")
}

// Event sends data as JSON, with the next ID.
func (e *EventWriter) Event(kind string, data any) error {
	body, err := Encode(data)
	if err != nil {
		return err
	}
	e.ID++
	return e.send("id: %d\nevent: %s\ndata: %s\n", e.ID, kind, body) // body already ends with a newline
}

// Comment sends a line that clients ignore.
func (e *EventWriter) Comment(text string) error { return e.send(": %s\n\n", text) }

func (e *EventWriter) send(format string, args ...any) error {
	if _, err := fmt.Fprintf(e.w, format, args...); err != nil {
		return err
	}
	return e.controller.Flush()
}

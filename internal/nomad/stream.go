package nomad

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/nomad/api"
)

const (
	topicNode       = "Node"
	topicAllocation = "Allocation"
	topicEvaluation = "Evaluation"
	topicJob        = "Job"

	typeNodeDeregistration = "NodeDeregistration"

	streamPath = "/v1/event/stream?topic=" + topicNode + "&topic=" + topicAllocation + "&topic=" + topicEvaluation + "&topic=" + topicJob
)

const (
	// maxBatches limits the number of event batches that are buffered for a slow receiver.
	maxBatches = 4096
	// maxBatchBytes limits the length of one line of the stream.
	maxBatchBytes = 32 << 20
	// streamIdleTimeout is how long a stream may be silent before it is considered dead. Nomad sends a heartbeat
	// every 30 s, so this tolerates one lost heartbeat.
	streamIdleTimeout = 75 * time.Second
)

// rawEvent is one event of Nomad's event stream. The payload types declare only the fields that gangd needs, because
// the stream uses the servers' internal types, which differ from the API's.
type rawEvent struct {
	Topic, Type, Key, Namespace string
	FilterKeys                  []string
	Index                       uint64
	Payload                     struct {
		Node       *nodeWire
		Allocation *allocationWire
		Evaluation *evaluationWire
		Job        *jobWire
	}
}

// batch is one line of Nomad's event stream, which holds the events of one Raft index.
type batch struct {
	Index  uint64
	Events []rawEvent
}

// stream is a buffered subscription to Nomad's events.
type stream struct {
	// ownEvents receives node events and the events of ownNamespace, which is gangd's. It is closed when the stream
	// ends, after err is set.
	ownEvents    chan batch
	ownNamespace string
	// allEvents receives the events of every namespace. It is a separate channel so that a backlog does not delay lane events.
	allEvents chan batch
	err       error
	// provisional is true if ownNamespace did not exist when the stream was opened.
	provisional bool
	// observe, if set, is called with each batch for ownEvents as soon as it arrives.
	observe func(batch)
}

var (
	errTooSlow = errors.New("event buffer overflowed")
	// errNamespaceCreated ends a provisional stream.
	errNamespaceCreated = errors.New("gangd's namespace now exists")
)

// subscribe opens a stream that ends with ctx, and waits for the heartbeat that confirms it. One stream
// serves all purposes, because Nomad encodes each event again for each subscriber.
func (c *Client) subscribe(ctx context.Context) (*stream, error) {
	namespace, err := c.streamNamespace(ctx)
	if err != nil {
		return nil, err
	}
	// By default, a stream starts at Nomad's oldest event. It breaks if Nomad evicts that event before sending it,
	// which is likely under load. An index beyond the end selects the newest event instead.
	opts := api.QueryOptions{Namespace: namespace, WaitIndex: math.MaxInt64}
	s := &stream{ownEvents: make(chan batch, maxBatches), allEvents: make(chan batch, maxBatches), ownNamespace: c.namespace, observe: c.templateCache.observe}
	s.provisional = namespace != c.trackedNamespace()
	opening, opened := context.WithTimeout(ctx, requestTimeout)
	stop := c.templateCache.enable()
	go func() {
		defer close(s.ownEvents)
		defer stop()
		defer opened()
		err := s.read(ctx, c.api, opts, opened)
		s.err = fmt.Errorf("read Nomad's events: %w", err)
	}()
	<-opening.Done()
	if errors.Is(opening.Err(), context.DeadlineExceeded) {
		return nil, fmt.Errorf("subscribe to Nomad's events: %w", opening.Err())
	}
	return s, nil
}

// streamNamespace returns the namespace to subscribe to, which is normally the wildcard. If gangd's namespace does
// not exist yet, it returns that namespace instead. Recent Nomad versions expand the wildcard only once, so they
// would never send its events.
func (c *Client) streamNamespace(ctx context.Context) (string, error) {
	if c.namespace != api.DefaultNamespace {
		opts, cancel := queryOptions(ctx, requestTimeout)
		defer cancel()
		if _, _, err := c.api.Namespaces().Info(c.namespace, opts); isNotFound(err) {
			return c.namespace, nil
		} else if err != nil {
			return "", fmt.Errorf("read namespace %q: %w", c.namespace, err)
		}
	}
	return c.trackedNamespace(), nil
}

// read receives events until the stream ends, and returns the reason for the end.
func (s *stream) read(ctx context.Context, client *api.Client, opts api.QueryOptions, opened func()) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	idleTimer := time.AfterFunc(streamIdleTimeout, func() {
		cancel(fmt.Errorf("no events or heartbeats for %s", streamIdleTimeout))
	})
	defer idleTimer.Stop()
	body, err := client.Raw().Response(streamPath, opts.WithContext(ctx))
	if err != nil {
		return errors.Join(context.Cause(ctx), err)
	}
	defer body.Close()
	lines := bufio.NewScanner(body)
	lines.Buffer(make([]byte, 64<<10), maxBatchBytes)
	for lines.Scan() {
		idleTimer.Reset(streamIdleTimeout)
		opened()
		if err := s.handleLine(lines.Bytes()); err != nil {
			return err
		}
	}
	if err := lines.Err(); err != nil {
		return errors.Join(context.Cause(ctx), err)
	}
	return io.ErrUnexpectedEOF
}

func (s *stream) handleLine(line []byte) error {
	line = bytes.TrimSpace(line)
	if len(line) == 0 {
		return nil
	}
	if line[0] != '{' { // Nomad ends a stream with its error as plain text
		return fmt.Errorf("%.200s", line)
	}
	var b batch
	if err := json.Unmarshal(line, &b); err != nil {
		return err
	}
	if len(b.Events) == 0 {
		return nil // a heartbeat
	}
	if s.provisional && slices.ContainsFunc(b.Events, func(e rawEvent) bool { return e.Namespace == s.ownNamespace }) {
		return errNamespaceCreated
	}
	if len(s.ownEvents) == cap(s.ownEvents) || len(s.allEvents) == cap(s.allEvents) {
		return errTooSlow
	}
	s.allEvents <- b
	b.Events = slices.DeleteFunc(slices.Clone(b.Events), func(e rawEvent) bool { return e.Namespace != "" && e.Namespace != s.ownNamespace })
	if s.observe != nil {
		s.observe(b)
	}
	s.ownEvents <- b
	return nil
}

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

type batch struct {
	Index  uint64
	Events []rawEvent
}

// stream is a buffered subscription to Nomad's events.
type stream struct {
	// own receives node events and the events of the home namespace. It is closed when the stream ends, after err is set.
	own  chan batch
	home string
	// all receives the events of every namespace. It is a separate channel so that a backlog does not delay lane events.
	all chan batch
	err error
	// provisional is true if the home namespace did not exist when the stream was opened.
	provisional bool
	// observe, if set, is called with each batch for own as soon as it arrives.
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
	namespace, err := c.streamScope(ctx)
	if err != nil {
		return nil, err
	}
	// By default, a stream starts at Nomad's oldest event, and breaks if that is evicted before
	// it is sent, which is likely under load. An index beyond the end selects the newest.
	opts := api.QueryOptions{Namespace: namespace, WaitIndex: math.MaxInt64}
	s := &stream{own: make(chan batch, maxBatches), all: make(chan batch, maxBatches), home: c.namespace, observe: c.recent.observe}
	s.provisional = namespace != c.scope()
	opening, opened := context.WithTimeout(ctx, requestTimeout)
	stop := c.recent.follow()
	go func() {
		defer close(s.own)
		defer stop()
		defer opened()
		s.err = fmt.Errorf("read Nomad's events: %w", s.read(ctx, c.api, opts, opened))
	}()
	<-opening.Done()
	if errors.Is(opening.Err(), context.DeadlineExceeded) {
		return nil, fmt.Errorf("subscribe to Nomad's events: %w", opening.Err())
	}
	return s, nil
}

// streamScope returns the namespace to subscribe to. That is gangd's namespace instead of the wildcard if it does not
// exist yet, because recent Nomad versions expand the wildcard only once.
func (c *Client) streamScope(ctx context.Context) (string, error) {
	if c.namespace != api.DefaultNamespace {
		opts, cancel := query(ctx, requestTimeout)
		defer cancel()
		if _, _, err := c.api.Namespaces().Info(c.namespace, opts); isNotFound(err) {
			return c.namespace, nil
		} else if err != nil {
			return "", fmt.Errorf("read namespace %q: %w", c.namespace, err)
		}
	}
	return c.scope(), nil
}

// read receives events until the stream ends, and returns the reason for the end.
func (s *stream) read(ctx context.Context, client *api.Client, opts api.QueryOptions, opened func()) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(streamIdleTimeout, func() {
		cancel(fmt.Errorf("no events or heartbeats for %s", streamIdleTimeout))
	})
	defer silence.Stop()
	body, err := client.Raw().Response(streamPath, opts.WithContext(ctx))
	if err != nil {
		return errors.Join(context.Cause(ctx), err)
	}
	defer body.Close()
	lines := bufio.NewScanner(body)
	lines.Buffer(make([]byte, 64<<10), maxBatchBytes)
	for lines.Scan() {
		silence.Reset(streamIdleTimeout)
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
	if s.provisional && slices.ContainsFunc(b.Events, func(e rawEvent) bool { return e.Namespace == s.home }) {
		return errNamespaceCreated
	}
	if len(s.own) == cap(s.own) || len(s.all) == cap(s.all) {
		return errTooSlow
	}
	s.all <- b
	b.Events = slices.DeleteFunc(slices.Clone(b.Events), func(e rawEvent) bool { return e.Namespace != "" && e.Namespace != s.home })
	if s.observe != nil {
		s.observe(b)
	}
	s.own <- b
	return nil
}

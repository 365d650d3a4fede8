package link

import (
	"context"
	"errors"
	"sync"

	"google.golang.org/grpc"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

const (
	// maxHandleQueries is how many queries of one stream are answered concurrently. Further queries are not read
	// until a slot is free.
	maxHandleQueries = 16
	// handleChunkBytes is the amount of stdout, and of stderr, that fits in one message.
	handleChunkBytes = 128 << 10
)

// HandleFunc answers a node's query. node is its name or ID, or empty if its credentials are valid for any node.
type HandleFunc func(ctx context.Context, node string, query *linkpb.HandleQuery) *linkpb.HandleStatus

// Handles implements linkpb.LinkServer.
func (s *Server) Handles(stream grpc.BidiStreamingServer[linkpb.HandleReport, linkpb.HandleOrder]) error {
	if s.guard.Handle == nil {
		return s.UnimplementedLinkServer.Handles(stream)
	}
	life := newLifetime(stream.Context())
	defer life.end(nil)
	orders := make(chan *linkpb.HandleOrder)
	go func() {
		for slots := make(chan struct{}, maxHandleQueries); ; {
			report, err := stream.Recv()
			if err != nil {
				life.end(err)
				return
			}
			if query := report.GetQuery(); query != nil {
				slots <- struct{}{}
				go func() {
					defer func() { <-slots }()
					s.answerHandle(life.ctx, query, orders)
				}()
			}
		}
	}()
	return sendLoop(s, sendLoopConfig[linkpb.HandleOrder]{
		ctx: life.ctx, orders: orders, send: stream.Send, restart: s.restartSignal(),
		leader: func(l *linkpb.Leader) *linkpb.HandleOrder {
			return &linkpb.HandleOrder{Order: &linkpb.HandleOrder_Leader{Leader: l}}
		},
	})
}

func (s *Server) answerHandle(ctx context.Context, query *linkpb.HandleQuery, orders chan<- *linkpb.HandleOrder) {
	client, _ := ctx.Value(principalKey{}).(principal)
	remaining := s.guard.Handle(ctx, client.node, query)
	for last := false; !last; {
		next := remaining
		last = max(len(remaining.Stdout), len(remaining.Stderr)) <= handleChunkBytes
		if !last {
			next = &linkpb.HandleStatus{Partial: true, Stdout: takeChunk(&remaining.Stdout), Stderr: takeChunk(&remaining.Stderr)}
		}
		next.Id = query.Id
		select {
		case orders <- &linkpb.HandleOrder{Order: &linkpb.HandleOrder_Status{Status: next}}:
		case <-ctx.Done():
			return
		}
	}
}

func takeChunk(output *[]byte) (chunk []byte) {
	n := min(len(*output), handleChunkBytes)
	chunk = (*output)[:n]
	*output = (*output)[n:]
	return chunk
}

var errHandleStreamEnded = errors.New("the stream to gangd ended")

// HandleClient carries the queries of all handles of a node over one stream.
type HandleClient struct {
	calls chan *handleCall

	mu      sync.Mutex
	lastID  uint64
	pending map[uint64]*handleCall
}

type handleCall struct {
	query          *linkpb.HandleQuery
	stdout, stderr []byte
	answer         chan *linkpb.HandleStatus // closed if the stream ends first
}

// NewHandleClient returns a client. Its queries block until Run is called.
func NewHandleClient() *HandleClient {
	return &HandleClient{calls: make(chan *handleCall), pending: make(map[uint64]*handleCall)}
}

// Run maintains a stream to the leader until ctx ends.
func (c *HandleClient) Run(ctx context.Context, cfg ClientConfig) error {
	return run(ctx, cfg, endpoint[linkpb.HandleReport, linkpb.HandleOrder]{
		name: "handles",
		open: func(ctx context.Context, l linkpb.LinkClient) (grpc.BidiStreamingClient[linkpb.HandleReport, linkpb.HandleOrder], error) {
			return l.Handles(ctx)
		},
		sendReports: c.pump, leader: (*linkpb.HandleOrder).GetLeader, deliver: c.deliver,
	})
}

// Query sets the query's ID, sends it, and returns the complete response.
func (c *HandleClient) Query(ctx context.Context, query *linkpb.HandleQuery) (*linkpb.HandleStatus, error) {
	call := &handleCall{query: query, answer: make(chan *linkpb.HandleStatus, 1)}
	for calls := c.calls; ; calls = nil {
		select {
		case calls <- call:
		case status, ok := <-call.answer:
			if !ok {
				return nil, errHandleStreamEnded
			}
			return status, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (c *HandleClient) pump(ctx context.Context, send func(*linkpb.HandleReport) error) error {
	defer c.abandon()
	err := send(new(linkpb.HandleReport))
	for err == nil {
		select {
		case call := <-c.calls:
			c.mu.Lock()
			c.lastID++
			c.pending[c.lastID] = call
			call.query.Id = c.lastID
			c.mu.Unlock()
			err = send(&linkpb.HandleReport{Query: call.query})
		case <-ctx.Done():
			return nil
		}
	}
	return err
}

func (c *HandleClient) abandon() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, call := range c.pending {
		close(call.answer)
	}
	clear(c.pending)
}

func (c *HandleClient) deliver(_ context.Context, order *linkpb.HandleOrder) {
	status := order.GetStatus()
	c.mu.Lock()
	defer c.mu.Unlock()
	call := c.pending[status.GetId()]
	if call == nil {
		return
	}
	call.stdout = append(call.stdout, status.Stdout...)
	call.stderr = append(call.stderr, status.Stderr...)
	if !status.Partial {
		status.Stdout = call.stdout
		status.Stderr = call.stderr
		delete(c.pending, status.Id)
		call.answer <- status
	}
}

package link

import (
	"bufio"
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protodelim"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/retry"
)

const (
	// redialRelay is how often a keeper tries to reconnect to its driver plugin.
	redialRelay = time.Second
	// relayBufferBytes is large enough for one message on a relay connection.
	relayBufferBytes = 64
)

// Relay passes the leader's renewals from a driver plugin's stream to the keepers on its node. The leader directly
// renews any keeper that the relay does not serve.
type Relay struct {
	mu sync.Mutex
	// waiting maps the connection of each keeper that has requested its next renewal to its stream ID. A frozen
	// keeper sends no further request.
	waiting map[net.Conn]uint64
	// unanswered is true from a renewal request until the agent's next message.
	unanswered bool
}

// NewRelay returns a relay without keepers.
func NewRelay() *Relay { return &Relay{waiting: make(map[net.Conn]uint64)} }

// ServeKeeper serves one keeper until its connection ends, and then closes the connection.
func (r *Relay) ServeKeeper(conn net.Conn) {
	defer conn.Close()
	in := bufio.NewReaderSize(conn, relayBufferBytes)
	for {
		var request linkpb.RelayRequest
		err := protodelim.UnmarshalFrom(in, &request)
		r.mu.Lock()
		if err != nil {
			delete(r.waiting, conn)
			r.mu.Unlock()
			return
		}
		r.waiting[conn] = request.StreamId
		r.mu.Unlock()
	}
}

// request returns a renewal request for the waiting keepers. While the previous request is unanswered, it lists no
// keepers, so that the leader renews them directly.
func (r *Relay) request() *linkpb.RenewalRequest {
	r.mu.Lock()
	defer r.mu.Unlock()
	request := new(linkpb.RenewalRequest)
	if r.unanswered {
		return request
	}
	r.unanswered = true
	for _, id := range r.waiting {
		request.KeeperStreams = append(request.KeeperStreams, id)
	}
	return request
}

// renew sends a lease to each waiting keeper whose stream is listed. It cannot block on a frozen keeper, because a
// keeper gets only one message per request.
func (r *Relay) renew(streams []uint64, overloaded bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unanswered = false
	for conn, id := range r.waiting {
		if !slices.Contains(streams, id) {
			continue
		}
		delete(r.waiting, conn)
		lease := &linkpb.Lease{LeaseMillis: uint32(Lease.Milliseconds()), NoAnswer: true, Overloaded: overloaded}
		if _, err := protodelim.MarshalTo(conn, lease); err != nil {
			conn.Close()
		}
	}
}

// relayedRenewals returns a keeper's endpoint.relay. Each renewal becomes the order that the agent would have sent.
func relayedRenewals(dial func() (net.Conn, error)) func(context.Context, *linkpb.KeeperOrder, func(*linkpb.KeeperOrder)) {
	return func(ctx context.Context, announcement *linkpb.KeeperOrder, handle func(*linkpb.KeeperOrder)) {
		if dial == nil || announcement.StreamId == 0 {
			return
		}
		for {
			if conn, err := dial(); err == nil {
				followRelay(ctx, conn, announcement.StreamId, func(lease *linkpb.Lease) {
					handle(&linkpb.KeeperOrder{Fence: announcement.Fence, Order: &linkpb.KeeperOrder_Lease{Lease: lease}})
				})
			}
			if retry.Sleep(ctx, redialRelay) != nil {
				return
			}
		}
	}
}

// followRelay requests renewals and passes each to renewed, until the connection or ctx ends.
func followRelay(ctx context.Context, conn net.Conn, stream uint64, renewed func(*linkpb.Lease)) {
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	in := bufio.NewReaderSize(conn, relayBufferBytes)
	for {
		if _, err := protodelim.MarshalTo(conn, &linkpb.RelayRequest{StreamId: stream}); err != nil {
			return
		}
		lease := new(linkpb.Lease)
		if err := protodelim.UnmarshalFrom(in, lease); err != nil {
			return
		}
		renewed(lease)
	}
}

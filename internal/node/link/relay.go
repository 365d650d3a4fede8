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
	// redialRelay is how often a keeper looks for a driver plugin that is gone.
	redialRelay = time.Second
	// relayBufferBytes holds one message on a relay's connection.
	relayBufferBytes = 64
)

// Relay passes the leader's renewals from a driver plugin's stream to the keepers on its node.
// The leader directly renews the streams of keepers that it does not serve.
type Relay struct {
	mu sync.Mutex
	// waiting has the keepers that have asked for their next renewal. A frozen one does not ask again.
	waiting map[net.Conn]uint64
	// unanswered is true from a request until the next message of the agent.
	unanswered bool
}

// NewRelay returns a relay without keepers.
func NewRelay() *Relay { return &Relay{waiting: make(map[net.Conn]uint64)} }

// ServeKeeper serves one keeper until its connection ends, and closes that.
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

// request names no keeper while the last request is unanswered, so that they are renewed directly.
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

// renew cannot block on a frozen keeper, because each gets only one message for each request.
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
	return func(ctx context.Context, leads *linkpb.KeeperOrder, take func(*linkpb.KeeperOrder)) {
		if dial == nil || leads.StreamId == 0 {
			return
		}
		for {
			if conn, err := dial(); err == nil {
				followRelay(ctx, conn, leads.StreamId, func(lease *linkpb.Lease) {
					take(&linkpb.KeeperOrder{Fence: leads.Fence, Order: &linkpb.KeeperOrder_Lease{Lease: lease}})
				})
			}
			if retry.Sleep(ctx, redialRelay) != nil {
				return
			}
		}
	}
}

// followRelay returns when the connection or ctx ends.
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

package link

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/link/wire"
)

// renewals has all streams told something each renewInterval: who leads, or that the lease goes on. There are
// thousands, and a goroutine of each would have to wake for it. Each stream belongs to a part of the interval,
// whose streams are renewed one after another.
type renewals struct {
	mu    sync.Mutex
	parts [renewParts]map[*renewal]bool
}

// renewal is how one stream is renewed.
type renewal struct {
	stream grpc.ServerStream
	say    any // a wire.Passing
	// heard is set when something comes; nil for a device plugin, which has said all.
	heard *atomic.Bool
	quiet atomic.Int32 // renewals without a word
	end   context.CancelCauseFunc
}

// join has a stream renewed until it leaves.
func (r *renewals) join(one *renewal) (leave func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	part := rand.N(renewParts)
	if r.parts[part] == nil {
		r.parts[part] = make(map[*renewal]bool)
	}
	r.parts[part][one] = true
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.parts[part], one)
	}
}

// of returns the streams of a part.
func (r *renewals) of(part int) []*renewal {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Keys(r.parts[part]))
}

// renewStreams renews all streams, part by part, until ctx ends.
func (s *Server) renewStreams(ctx context.Context) {
	each := max(s.renewEvery/renewParts, 1)
	began, done := time.Now(), 0
	tick := time.NewTicker(each)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		var due int
		for done, due = dueParts(time.Since(began), each, done); done < due; done++ {
			if some := s.renewals.of(done % renewParts); len(some) > 0 {
				go s.renewAll(some)
			}
		}
	}
}

// dueParts are those from first to before last, counted from the beginning, where so many were renewed before.
// It goes by the clock, since ticks are dropped while this process has no processor: what was due meanwhile is
// renewed at once, and only once, and keeps its place in the interval.
func dueParts(since, each time.Duration, done int) (first, last int) {
	last = int(since / each)
	return max(done, last-renewParts), last
}

// renewAll renews some streams. Where that takes renewHeldUp, as where a client's machine has vanished and
// its socket is full, the rest do not wait for it, nor for each other.
func (s *Server) renewAll(some []*renewal) {
	var next atomic.Int64
	take := func() *renewal {
		if i := next.Add(1) - 1; i < int64(len(some)) {
			return some[i]
		}
		return nil
	}
	heldUp := time.AfterFunc(renewHeldUp, func() {
		for one := take(); one != nil; one = take() {
			go s.renew(one)
		}
	})
	defer heldUp.Stop()
	for one := take(); one != nil; one = take() {
		s.renew(one)
	}
}

func (s *Server) renew(one *renewal) {
	if one.heard == nil || one.heard.Swap(false) {
		one.quiet.Store(0)
	} else if int(one.quiet.Add(1)) >= s.quiet {
		one.end(errFrozen)
		return
	}
	_ = one.stream.SendMsg(one.say) // who reads the stream sees that it has ended
}

// passing is what a stream is renewed with, encoded when it changes, and not each time.
func passing[O any](now func() *O) wire.Passing {
	var last *O
	var encoded wire.Encoded
	return func() (wire.Encoded, error) {
		order := now()
		if order == last {
			return encoded, nil
		}
		out, err := wire.Encode(any(order).(proto.Message))
		if err == nil {
			last, encoded = order, out
		}
		return out, err
	}
}

// whoLeads returns what says who leads, as an order: the same one until that changes.
func whoLeads[O any](s *Server, as func(*linkpb.Leader) *O) func() *O {
	var by *linkpb.Leader
	var order *O
	return func() *O {
		if now, _ := s.leaderNow(); now != by {
			by, order = now, as(now)
		}
		return order
	}
}

package link

import (
	"math/rand/v2"
	"time"

	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// maxRelayed is the number of consecutive relayed renewals (about 30 s) allowed without a message from a keeper. The
// keeper is then probed, because its own connection can break while the driver plugin's works.
const maxRelayed = 20

// streamID names a keeper's stream. It is random, so no other agent or term has the same one.
type streamID uint64

func newStreamID() streamID { return streamID(rand.Uint64() | 1) } // never 0, which means no stream

// requestedRenewalInterval is how often a driver plugin asks for a renewal: every 1.5 s.
func requestedRenewalInterval(deadAfter time.Duration) time.Duration { return deadAfter * 5 / 9 }

// requestedRenewalDuration returns how long a requested renewal postpones the unsolicited ones, which is 2 s. That is
// longer than the interval between requests. It is shorter than deadAfter, and than the time for which a keeper may
// write after a renewal.
func (s *Server) requestedRenewalDuration() time.Duration { return s.renewEvery * 5 / 3 }

// renewNode answers a driver plugin's request. It renews only the streams that would get the
// leader's lease directly, so a relayed renewal permits nothing more. The request itself shows
// that the host is not silent.
func (s *Server) renewNode(h *host, request *linkpb.RenewalRequest) *linkpb.NodeOrder {
	s.mu.Lock()
	defer s.mu.Unlock()
	answer := &linkpb.NodeOrder{Order: &linkpb.NodeOrder_Leader{Leader: s.leader}}
	if !s.leader.Self {
		return answer
	}
	for _, id := range request.KeeperStreams {
		k := s.keeperStreams[streamID(id)]
		if k == nil || k.restart != s.restart || k.ctx.Err() != nil || !k.admitted.Load() || s.hosts.find(k.uuids) != h {
			continue
		}
		relayed := k.relayedRenewals.Add(1)
		if relayed >= maxRelayed {
			mailbox.Notify(k.probe)
		}
		if relayed > maxRelayed {
			continue // the keeper has not responded to a probe or an order
		}
		k.timer.postpone(s.requestedRenewalDuration())
		answer.RenewedStreams = append(answer.RenewedStreams, id)
	}
	return answer
}

// expectAnswer suspends relayed renewals until the keeper sends a message. If its connection is broken and an order
// is lost, the keeper therefore times out and reconnects.
func (k *keeperStream) expectAnswer() { k.relayedRenewals.Store(maxRelayed) }

func (s *Server) removeStream(id streamID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.keeperStreams, id)
}

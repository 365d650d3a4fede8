package machine

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/node/runner"
)

// blameTimeout delays the report of a lost peer, so that the error of the failed rank reaches the leader first, from
// this node or another. A failing rank closes its connections before it reports its error. If the gang were stopped
// at once, that error would be lost.
const blameTimeout = time.Second

// lostPeers holds the errors of the ranks that have lost a peer. The run has failed, but these ranks are not to blame.
type lostPeers struct {
	ranks      []int
	firstError runner.Error
	blameBy    time.Time
}

func (p *lostPeers) add(now time.Time, local int, e runner.Error) {
	if p.isEmpty() {
		p.firstError = e
		p.blameBy = now.Add(blameTimeout)
	}
	p.ranks = append(p.ranks, local)
}

func (p *lostPeers) isEmpty() bool { return len(p.ranks) == 0 }

func (p *lostPeers) has(local int) bool { return slices.Contains(p.ranks, local) }

// deadline returns when the first lost-peer error is reported, unless the run has ended for its real cause by then.
func (p *lostPeers) deadline() time.Time { return p.blameBy }

func (p *lostPeers) first() (local int, e runner.Error) { return p.ranks[0], p.firstError }

package lanes

import (
	"slices"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// With load_together, the runners of all members load one model between them. Their lanes are therefore
// opened for the same gang, reused in the same order, and useless once one of them has closed.

// togetherState is the in-memory state of a lane whose template has load_together.
type togetherState struct {
	rendezvousPort int
	// awaitsMemberZero is true while the keeper's admission waits for member 0's keeper to connect.
	awaitsMemberZero bool
	// broken is true once one of the lanes that share the model has begun to close.
	broken bool
}

// LoadGroup returns the lane's place among the lanes that share its model. It is zero unless the template has
// load_together.
func (l *Lane) LoadGroup() gang.LoadedTogether { return l.rec.Together }

// LoadTogether records that new lanes, in the order of their members, will share one model.
func (p *Pool) LoadTogether(members []*Lane) {
	for member, l := range members {
		p.edit(l).Together = gang.LoadedTogether{First: members[0].rec.ID, Member: member, Members: len(members)}
	}
}

// fitTogether reports whether a gang can use this combination of idle lanes. An entry of members is nil if that
// member has no idle lane.
func fitTogether(spec *gang.Spec, members []*Lane) bool {
	if !spec.LoadTogether {
		return !slices.ContainsFunc(members, func(l *Lane) bool { return l != nil && l.rec.Together.Members > 0 })
	}
	for member, l := range members {
		if l == nil || l.rec.Together != (gang.LoadedTogether{First: members[0].rec.ID, Member: member, Members: len(members)}) {
			return false
		}
	}
	return true
}

// TryFillRendezvous sets the runners' rendezvous address in a new lane's order. It reports false if member 0's keeper has
// not reported that address yet.
func (p *Pool) TryFillRendezvous(l *Lane, openedFor *msg.StartRun) bool {
	memberZero := l // a gang of one member may have been submitted before its template had load_together
	switch {
	case l.rec.Together.Members > 0:
		memberZero = p.Get(l.rec.Together.First)
	case l.together.rendezvousPort == 0 || openedFor.World > len(l.rec.GPUs):
		return true
	}
	l.together.awaitsMemberZero = memberZero == nil || !memberZero.Connected()
	if l.together.awaitsMemberZero {
		return false
	}
	openedFor.MasterAddress = memberZero.address
	openedFor.MasterPort = memberZero.together.rendezvousPort
	return true
}

// AwaitsMemberZero reports whether the keeper is connected, and its admission waits for member 0's rendezvous address.
func (l *Lane) AwaitsMemberZero() bool { return l.together.awaitsMemberZero && l.Connected() }

// markPeersBroken marks the lanes that share a closing lane's model as broken, so that they close as soon as they have no gang.
func (p *Pool) markPeersBroken(l *Lane) {
	if l.rec.Together.Members < 2 || l.together.broken {
		return
	}
	for _, other := range p.sorted {
		if other.rec.Together.First == l.rec.Together.First {
			other.together.broken = true
			p.step.Lanes.Wake(other.rec.ID)
		}
	}
}

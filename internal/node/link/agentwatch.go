package link

import (
	"context"
	"math"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// agentWatch cancels a stream whose agent is dead, or is not the leader.
type agentWatch struct {
	search  *search
	address string

	responded, wasLeader bool
	lastLeader           *linkpb.Leader
	deadTimer            *stallTimer
	leaderlessTimer      *time.Timer
	reconnectDelay       time.Duration // the delay that the leader requested
}

func watchAgent(cancel context.CancelCauseFunc, s *search, address string) *agentWatch {
	return &agentWatch{
		search: s, address: address,
		deadTimer:       startStallTimer(s.timeouts.firstMessage(address), func() { cancel(errTimeout) }),
		leaderlessTimer: time.AfterFunc(math.MaxInt64, func() { cancel(errLeaderless) }),
	}
}

func (w *agentWatch) stop() {
	w.deadTimer.Stop()
	w.leaderlessTimer.Stop()
}

// onMessage records a message from the agent, and the leader that it names, if any. It reports whether to follow a
// redirect to that leader now.
func (w *agentWatch) onMessage(leader *linkpb.Leader) bool {
	w.responded = true
	w.deadTimer.Reset(w.search.timeouts.nextMessage(w.address))
	if leader == nil || w.lastLeader != nil && leader.Self == w.lastLeader.Self && leader.Address == w.lastLeader.Address {
		return false
	}
	w.lastLeader = leader
	switch {
	case leader.Self:
		w.wasLeader = true
		w.reconnectDelay = min(time.Duration(leader.ReconnectDelayMillis)*time.Millisecond, reconnectWindow)
		w.leaderlessTimer.Stop()
		w.search.leaderlessWaits.Reset()
		w.search.timeouts.setLeader(w.address)
	case leader.Address == "":
		w.search.timeouts.setLeader("")
		w.leaderlessTimer.Reset(w.search.leaderlessWaits.NextBackOff())
	default:
		w.search.timeouts.setLeader(leader.Address)
		wait := w.search.remainingDistrust(leader.Address)
		if wait <= 0 {
			return true
		}
		w.leaderlessTimer.Reset(wait) // stay, because this agent will learn of a successor before the node does
	}
	return false
}

package machine

import (
	"fmt"

	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// handleOrder checks the term of a message from gangd, and then handles the message.
func (m *Machine) handleOrder(order *linkpb.KeeperOrder) {
	term := link.TermOf(order.GetFence())
	switch o := order.Order.(type) {
	case *linkpb.KeeperOrder_Leader:
		m.contact.HandleLeaderChange(int(o.Leader.GetProtocol()))
		return
	case *linkpb.KeeperOrder_Lease: // any agent may renew the lease, regardless of its term
		m.watchdog.renew(o.Lease.GetLeaseMillis(), term)
		m.faults.releaseFailure()
		return
	}
	if m.contact.IsStale(term) {
		m.out.refuse(order, fmt.Sprintf("stale command from term %v; the latest term is %v", term, m.contact.Term()))
		return
	}
	isNewTerm := m.contact.AdoptTerm(term)
	if r := m.status.current(); r != nil && isNewTerm {
		r.saves.releaseHold()
	}
	m.execute(order)
}

// execute routes an order of the current leader.
func (m *Machine) execute(order *linkpb.KeeperOrder) {
	switch o := order.Order.(type) {
	case *linkpb.KeeperOrder_Admitted:
		m.admitter.handleAdmitted(o.Admitted.GetOpenedFor())
		postponed := m.watchdog.handleAdmitted(o.Admitted)
		for _, e := range postponed {
			m.route(e)
		}
	case *linkpb.KeeperOrder_NotAdmitted:
		m.contact.MarkRefused()
		m.admitter.handleRefused(o.NotAdmitted.GetReason())
	case *linkpb.KeeperOrder_Prefetch:
		m.transfers.prefetch(o.Prefetch)
	case *linkpb.KeeperOrder_Run:
		if !m.settings.resident && m.contact.LeaderIgnoresUploads() && m.status.isIdle() {
			m.closer.fail(closeDetails{reason: "this node runs programs only for agents of its own release or later: upgrade the agents"})
			return
		}
		m.admitter.beginRun(order, o.Run)
	case *linkpb.KeeperOrder_Save:
		m.checkpointer.save(o.Save)
	case *linkpb.KeeperOrder_Commit:
		m.checkpointer.commit(o.Commit)
	case *linkpb.KeeperOrder_Complete:
		m.finisher.complete(AttemptOf(o.Complete))
	case *linkpb.KeeperOrder_Yield:
		m.transfers.discardPrefetchOf(AttemptOf(o.Yield))
		m.stopper.yield(order, o.Yield)
	case *linkpb.KeeperOrder_Cancel:
		m.admitter.cancel(order, o.Cancel)
	case *linkpb.KeeperOrder_Switch:
		m.switcher.switchModel(order, o.Switch)
	case *linkpb.KeeperOrder_Preload:
		m.switcher.preload(o.Preload)
	case *linkpb.KeeperOrder_Close:
		m.admitter.close(order, o.Close)
	}
}

package machine

import (
	"fmt"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
)

// ordered obeys gangd.
func (m *Machine) ordered(order *linkpb.KeeperOrder) {
	term := link.TermOf(order.GetFence())
	stale := term.Before(m.term.Fence)
	switch o := order.Order.(type) {
	case *linkpb.KeeperOrder_Leader:
		// A new stream or a change of leader. Its term is not adopted, because it may be another installation's.
		m.contact.confirmed = false
		if o.Leader.GetSelf() && !stale {
			m.protocol = o.Leader.GetProtocol()
		}
		return
	case *linkpb.KeeperOrder_Lease: // any agent may renew, and orders nothing
		m.renew(o.Lease.GetLeaseMillis(), term.Fence == m.term.Fence)
		m.releaseFailure()
		return
	}
	if stale {
		m.refuse(order, fmt.Sprintf("stale command from term %v; the latest term is %v", term, m.term))
		return
	}
	if m.term.Before(term.Fence) {
		m.releaseHold()
	}
	m.term = term
	switch o := order.Order.(type) {
	case *linkpb.KeeperOrder_Admitted:
		m.admitted(o.Admitted)
	case *linkpb.KeeperOrder_NotAdmitted:
		m.contact.confirmed, m.contact.leaderAt = false, time.Time{}
		m.fail(ending{outcome: linkpb.Outcome_OUTCOME_CANCELLED,
			reason: fmt.Sprintf("gangd refused lane %s: %s", m.name, o.NotAdmitted.GetReason())})
	case *linkpb.KeeperOrder_Run:
		m.begin(order, o.Run)
	case *linkpb.KeeperOrder_Cancel:
		m.cancel(order, o.Cancel)
	case *linkpb.KeeperOrder_Save:
		m.save(order, o.Save)
	case *linkpb.KeeperOrder_Commit:
		m.commit(order, o.Commit)
	case *linkpb.KeeperOrder_Complete:
		m.complete(AttemptOf(o.Complete))
	case *linkpb.KeeperOrder_Prefetch:
		m.prefetch(o.Prefetch)
	case *linkpb.KeeperOrder_Yield:
		m.discardPrefetch(o.Yield)
		m.yield(order, o.Yield)
	case *linkpb.KeeperOrder_Switch:
		m.switchModel(order, o.Switch)
	case *linkpb.KeeperOrder_Preload:
		m.preload(o.Preload)
	case *linkpb.KeeperOrder_Close:
		if m.state == linkpb.LaneState_LANE_STATE_BUSY {
			m.refuse(order, fmt.Sprintf("the lane is running %v; cancel that first", m.run.attempt()))
			return
		}
		m.close(ending{reason: "closed by gangd: " + o.Close.GetReason()}, syscall.SIGTERM, m.killGrace)
	}
}

// refuse answers an order that is not obeyed, but for one to save: gangd takes a refusal
// for the word that the lane does not run the gang, and its ranks may only be ending.
// It hears how they ended, and gives up a checkpoint that does not come.
func (m *Machine) refuse(order *linkpb.KeeperOrder, reason string) {
	refused := &linkpb.OrderRefused{Reason: Clip(reason, MaxMessageBytes)}
	switch o := order.Order.(type) {
	case *linkpb.KeeperOrder_Run:
		refused.Gang, refused.Attempt = o.Run.GetGang(), o.Run.GetAttempt()
	case *linkpb.KeeperOrder_Cancel:
		refused.Gang, refused.Attempt = o.Cancel.GetGang(), o.Cancel.GetAttempt()
	case *linkpb.KeeperOrder_Switch:
		refused.Gang, refused.Attempt = o.Switch.GetRun().GetGang(), o.Switch.GetRun().GetAttempt()
	case *linkpb.KeeperOrder_Save, *linkpb.KeeperOrder_Commit, *linkpb.KeeperOrder_Preload:
		return
	case *linkpb.KeeperOrder_Yield:
		refused.Gang, refused.Attempt = o.Yield.GetGang(), o.Yield.GetAttempt()
	}
	m.do(Report{&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Refused{Refused: refused}}})
}

func (m *Machine) admitted(a *linkpb.Admitted) {
	if m.state == linkpb.LaneState_LANE_STATE_NEW && m.ending == nil {
		m.state = linkpb.LaneState_LANE_STATE_LOADING
		m.admittedAt = m.now
		if openedFor := a.GetOpenedFor(); openedFor != nil {
			m.openedFor = ofProcesses(openedFor, m.gpusPerRank)
			m.tell("Admitted by gangd (lane %s): preparing gang %s%s", m.name, openedFor.GetGang(), owner(openedFor))
		} else {
			m.tell("Admitted by gangd (lane %s)", m.name)
		}
		m.do(Prepare{For: m.openedFor, Parking: m.offersParking()})
	} else if next := a.GetOpenedFor(); next != nil && m.state == linkpb.LaneState_LANE_STATE_IDLE && AttemptOf(next) != AttemptOf(m.openedFor) {
		m.readmit(next)
	}
	if m.run != nil && a != nil && a.MaxRunMillis != nil {
		m.run.maxRun = time.Duration(a.GetMaxRunMillis()) * time.Millisecond
	}
	if m.run != nil && !m.contact.confirmed {
		m.run.worker.since = m.now // member 0 may also have to reconnect
	}
	m.contact.autonomous, m.contact.allowsPause, m.contact.confirmed = a.GetAutonomous(), a.GetAllowsPause(), true
	m.renew(a.GetLeaseMillis(), true)
	if m.paused() && a.GetResume() {
		m.resume()
	} else if m.paused() && !a.GetAllowsPause() {
		m.leaseExpired()
	}
}

// begin takes the order to run.
func (m *Machine) begin(order *linkpb.KeeperOrder, r *linkpb.Run) {
	attempt := AttemptOf(r)
	if attempt == m.last && m.ending == nil {
		for _, known := range m.critical { // a new leader asks again
			m.do(Report{known})
		}
		return
	}
	if m.closeIfVacant(r) {
		return
	}
	if why := m.cannotBegin(r); why != "" {
		m.refuse(order, why)
		return
	}
	m.state, m.last, m.critical = linkpb.LaneState_LANE_STATE_BUSY, attempt, nil
	m.run = &run{order: ofProcesses(r, m.gpusPerRank), began: m.now, results: make([]*runner.Result, m.ranks), steps: make([]int, m.ranks)}
	m.run.maxRun = time.Duration(r.GetMaxRunMillis()) * time.Millisecond
	m.prefetching, m.storeWait, m.parking.failed = nil, nil, nil
	m.submission, m.writesVolume = r.GetSubmission(), m.writesVolume || r.GetWritesVolume()
	m.do(Dispatch{m.run.order, m.digest, m.resumeShards})
}

func (m *Machine) cannotBegin(r *linkpb.Run) string {
	switch {
	case m.state == linkpb.LaneState_LANE_STATE_BUSY:
		return fmt.Sprintf("the lane is running %v", m.run.attempt())
	case m.state != linkpb.LaneState_LANE_STATE_IDLE:
		return "the lane is not ready"
	case r.GetGang() == "" || r.GetAttempt() == 0:
		return "the command has no gang and attempt"
	case !m.holdsModel(r):
		return errOtherModel.Error()
	case !m.holdsPins(r):
		return "the lane holds other versions than the gang is pinned to"
	case m.openedFor.GetRunAs() != r.GetRunAs():
		return "the lane runs as another user than the gang"
	case !overridesFit(m.openedFor, r):
		return "a gang with overrides cannot share a lane"
	case r.GetMember() != 0 && (r.GetMasterAddress() == "" || r.GetMasterPort() == 0):
		return "the command has no master address, which all members but the first require"
	}
	return checkWorld(r, m.ranks, m.gpusPerRank)
}

// cancel ends a run at once. A lane that never ran anything was opened for the
// gang whose start is cancelled.
func (m *Machine) cancel(order *linkpb.KeeperOrder, c *linkpb.Cancel) {
	attempt := AttemptOf(c)
	switch {
	case m.run != nil && m.run.attempt() == attempt:
	case m.run == nil && m.ending == nil && m.preparesFor(attempt):
		m.run = &run{order: &linkpb.Run{Gang: c.GetGang(), Attempt: c.GetAttempt()}}
	default:
		m.refuse(order, fmt.Sprintf("the lane is not running %v", attempt))
		return
	}
	m.terminate(c.GetReason())
}

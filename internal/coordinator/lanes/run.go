package lanes

import (
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// loadTimer measures how long a lane takes to load its model. It stays zero unless this leader saw the load start and end.
type loadTimer struct {
	began time.Time
	took  time.Duration
}

// PrefetchState is the progress of a lane's download of its attempt's checkpoint and inputs.
type PrefetchState int

const (
	PrefetchNone PrefetchState = iota
	PrefetchOrdered
	PrefetchDone
)

func (l *Lane) Prefetching() bool { return l.prefetch == PrefetchOrdered && l.stage < RunAccepted }

// BeginLoad starts the load timer. Call it when a new keeper is admitted, which is when that keeper starts its runner.
func (p *Pool) BeginLoad(l *Lane, spec *gang.Spec) {
	l.load.began = p.step.Now()
	p.applyParkBudget(l, spec)
}

// EndLoad measures the load, if this leader saw it begin.
func (p *Pool) EndLoad(l *Lane) {
	if !l.load.began.IsZero() {
		l.load = loadTimer{took: p.step.Now().Sub(l.load.began)}
	}
}

// HandleIdleReconnect resets a lane whose keeper has reconnected while it waits for its run.
func (p *Pool) HandleIdleReconnect(l *Lane) {
	l.load.began = time.Time{} // the load ended while the keeper was disconnected
	l.prefetch = PrefetchNone  // the order or its response may have been lost
}

// MarkReady records that all ranks are up, and reports whether the lane now waits at the start barrier.
func (p *Pool) MarkReady(l *Lane) bool {
	if l.stage >= RunAccepted || l.SwitchingModel() || !p.moveTo(l, gang.LaneIdle) {
		return false
	}
	p.advanceTo(l, Ready)
	return true
}

// BeginPrefetch makes the lane's next order a prefetch, which only downloads the checkpoint and inputs. It reports
// false if the lane needs no prefetch.
func (p *Pool) BeginPrefetch(l *Lane, run msg.Run) bool {
	if l.stage >= RunAccepted || l.lastRun == run || l.prefetch != PrefetchNone {
		return false
	}
	l.prefetch = PrefetchOrdered
	return true
}

// EndPrefetch records that the checkpoint and the inputs are on the node.
func (p *Pool) EndPrefetch(l *Lane) { l.prefetch = PrefetchDone }

// Start completes and sends a member's order. memberZero is the lane of member 0.
func (p *Pool) Start(l, memberZero *Lane, order msg.StartRun) {
	order.Prefetch = l.Prefetching()
	order.LostAfter = l.LostAfter()
	l.order = OrderRun
	if order.WritesVolume && !l.rec.WritesVolume {
		p.edit(l).WritesVolume = true
	}
	if order.Member > 0 {
		order.MasterAddress = memberZero.address
		order.MasterPort = memberZero.port
		order.RshTicket = memberZero.rshTicket
	}
	p.step.AddAction(order)
}

// SetKillGrace records the time between SIGTERM and SIGKILL of a program with protocol "none".
func (p *Pool) SetKillGrace(l *Lane, killGrace time.Duration) { l.killGrace = killGrace }

// MarkAccepted makes a lane busy. It returns how long its model took to load, or 0 if that is unknown.
func (p *Pool) MarkAccepted(l *Lane, in msg.KeeperAccepted) (load time.Duration) {
	// A keeper only accepts runs for its active model, so no switch is pending.
	l.parking.pendingSwitch = nil
	l.parking.unconfirmed = nil
	load = l.load.took
	l.load = loadTimer{}
	l.port = in.MasterPort
	l.rshTicket = in.RshTicket
	p.advanceTo(l, RunAccepted)
	p.moveTo(l, gang.LaneIdle)
	p.moveTo(l, gang.LaneBusy)
	return load
}

// MarkSucceeded records that the lane's member has finished its work.
func (p *Pool) MarkSucceeded(l *Lane) { p.advanceTo(l, Done) }

// BeginYield records the order to end the run and stay open.
func (p *Pool) BeginYield(l *Lane, why string) {
	l.order = OrderYield
	l.yieldReason = step.Clip(why)
	l.closeBy = p.step.Now().Add(closeTimeout + l.killGrace + l.stopTimeout)
}

// RunEnded records whether the ranks ignored an order to yield, and had to be killed.
func (p *Pool) RunEnded(l *Lane, outcome msg.Outcome) {
	l.ignoredStop = l.Yielding() && outcome == msg.OutcomeCancelled && !l.ResetsBetweenGangs() // for a lane that resets, this outcome may only mean that an upload was aborted
}

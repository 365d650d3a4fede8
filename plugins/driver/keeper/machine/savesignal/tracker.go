// Package savesignal tracks the checkpoint signals of a run with protocol "none". It decides whether an order needs a
// signal, and whether a rank's exit is the response to one.
//
// A collection is the keeper's work for one checkpoint: it signals the program, waits for the files, and uploads them.
package savesignal

import (
	"cmp"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/process"
)

// MinExitWindow is how long after a periodic save an exit still counts as the
// response to its signal. A longer kill_grace extends it.
const MinExitWindow = 10 * time.Second

// Tracker is the signal history of one run.
type Tracker struct {
	settings   taskconfig.Checkpoint
	exitWindow time.Duration

	latest request
	// round distinguishes the collections of one step, which a new leader may order again.
	round int
	// periodicSignals and stopSignals count the orders that led to a signal, for periodic checkpoints and before a stop.
	periodicSignals, stopSignals int
	// settledSaves counts the requested saves that the program has finished writing. firstSavedAt is when it finished
	// the first one.
	settledSaves int
	firstSavedAt time.Time
	// interrupted is true once a rank has exited in response to a signal.
	interrupted bool
}

// request is an order that started a collection.
type request struct {
	order *linkpb.Save
	term  gang.Fence
	// signalled is true while the request is counted in periodicSignals or stopSignals.
	signalled bool
	settled   bool
}

// New returns the tracker of a run that has had no order to save.
func New(settings taskconfig.Checkpoint, killGrace time.Duration) *Tracker {
	return &Tracker{settings: settings, exitWindow: max(MinExitWindow, killGrace)}
}

// Response is what a keeper does with an order to save.
type Response int

// The possible responses to an order to save.
const (
	Ignore  Response = iota
	Collect          // start a collection, with Begin
	Release          // let the current collection upload, with MarkSaveWritten
	Repeat           // send the latest report again
)

// Classify returns the response to an order. collecting is true until the latest collection has ended.
func (t *Tracker) Classify(order *linkpb.Save, term gang.Fence, collecting bool) Response {
	sameStep := t.repeatsStep(order)
	switch {
	case sameStep && collecting && order.GetCollect() && !t.latest.settled:
		return Release
	case sameStep && term == t.latest.term: // the order was resent after a reconnect; a second signal would put this member one save ahead
		return Repeat
	case !order.GetCollect():
		return Collect
	}
	return Ignore
}

func (t *Tracker) repeatsStep(order *linkpb.Save) bool {
	return t.latest.order != nil && t.latest.order.GetAtStep() == order.GetAtStep()
}

// Begin records the start of a collection. Its signal counts from now on, because a peer's
// signal can make a rank exit before it has had its own.
func (t *Tracker) Begin(order *linkpb.Save, term gang.Fence) {
	if t.repeatsStep(order) { // all members start over, since the last leader's orders may have reached only some
		t.round++
	}
	t.latest = request{order: order, term: term}
	signal, fallback := t.Signals()
	if !order.GetPassive() && (signal != 0 || fallback != 0) {
		t.latest.signalled = true
		*t.counter()++
	}
}

// Signals returns the signal of the latest collection, and its fallback. 0 means no signal.
func (t *Tracker) Signals() (signal, fallback syscall.Signal) {
	signal = t.settings.Signal
	if t.latest.order.GetHold() {
		signal = t.settings.StopSignal
	}
	if t.latest.order.GetUrgent() {
		fallback = t.settings.StopFallback
	}
	return signal, fallback
}

// Round returns the round number that the events of the latest collection carry.
func (t *Tracker) Round() int { return t.round }

// MarkNotSent records that the latest collection has sent no signal.
func (t *Tracker) MarkNotSent() {
	if t.latest.signalled {
		t.latest.signalled = false
		*t.counter()--
	}
}

func (t *Tracker) counter() *int {
	if t.latest.order.GetHold() {
		return &t.stopSignals
	}
	return &t.periodicSignals
}

// MarkSaveWritten records that the program has written the latest save. Only the first call for a collection counts.
func (t *Tracker) MarkSaveWritten(now time.Time) {
	if t.latest.settled {
		return
	}
	t.latest.settled = true
	if !t.latest.signalled {
		return
	}
	t.settledSaves++
	if t.settledSaves == 1 {
		t.firstSavedAt = now
	}
	if !t.latest.order.GetHold() && !t.interrupted {
		t.stopSignals = 0 // the stop was cancelled, and the program is still working
	}
}

// Explains reports whether an exit may be the response to a checkpoint signal. hasState is true if the lane has
// checkpoint files.
//
// Many handlers save and exit with 0, which is indistinguishable from finishing. In doubt, the gang resumes, since a
// program that had finished just finishes again.
func (t *Tracker) Explains(now time.Time, exit process.Exit, hasState bool) bool {
	switch {
	case exit.Signal == syscall.SIGKILL:
		return false
	case t.interrupted || t.stopSignals > 0 || t.fatalSignal(exit) != 0:
		return true
	case t.periodicSignals == 0 || exit != process.Exit{}:
		return false
	case t.settledSaves == 0: // a program that ignored several signals has finished
		return t.periodicSignals == 1 || hasState
	}
	return t.settledSaves == 1 && now.Sub(t.firstSavedAt) < t.exitWindow
}

// RecordSignalExit records an exit that a checkpoint signal explains. fatal is that signal if it killed the rank, and
// otherwise 0. report is true if the exit must be reported to the leader. That applies to the first such exit, and to
// every exit that the signal caused by killing a rank.
func (t *Tracker) RecordSignalExit(exit process.Exit) (fatal syscall.Signal, report bool) {
	fatal = t.fatalSignal(exit)
	report = !t.interrupted || fatal != 0
	t.interrupted = true
	return fatal, report
}

// fatalSignal returns the checkpoint signal that has killed a rank, or the child of its shell, or 0.
func (t *Tracker) fatalSignal(exit process.Exit) syscall.Signal {
	killedBy := cmp.Or(exit.Signal, syscall.Signal(exit.Code-128))
	sent, _ := t.Signals()
	if t.latest.signalled && killedBy == sent {
		return sent
	}
	return 0
}

package machine

import (
	"cmp"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/plugins/driver/keeper/machine/modelset"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// switcher changes the active model of a lane that parks models. It passes the leader's orders and the ranks'
// responses to the lane's modelset.Set.
type switcher struct {
	clock     *clock
	out       *outbox
	status    *status
	readiness *readiness
	parking   *parking
	leaks     *leakDetector
	transfers *transfers
	faults    *faultHandler
	loader    *loader
	closer    *closer
}

// consume handles an event that concerns only the lane's models. It returns false for any other event.
func (s *switcher) consume(e Event) bool {
	if s.status.isClosing() {
		return false
	}
	if message, ok := e.(RankMessage); ok {
		return s.consumeMessage(message.Local, message.Message)
	}
	models := s.parking.models()
	if models == nil {
		return false
	}
	switch e := e.(type) {
	case ModelOpened:
		models.HandleOpened(e.ID, modelset.Files{Dir: e.Dir, SharedDir: e.SharedDir, Bytes: e.FileBytes}, e.Err)
	case ModelMeasured:
		models.HandleMeasured(e.ID, e.SharedBytes, e.Err)
	case ModelClosed:
		models.HandleClosed(e.ID)
	case ModelDiscarded:
		if !models.Discard(e.ID) {
			s.faults.handlePinDiscarded(e.Err)
		}
	case MemorySampled:
		models.HandleMemorySample(e.HeadroomBytes)
	default:
		return false
	}
	s.advance()
	return true
}

// consumeMessage is like consume, for a rank's message.
func (s *switcher) consumeMessage(local int, message runner.Message) bool {
	if hello, ok := message.(runner.Hello); ok {
		s.handleHello(local, hello)
		return true
	}
	models := s.parking.models()
	if models == nil {
		return false
	}
	switch msg := message.(type) {
	case runner.Loaded:
		models.HandleLoaded(local, msg)
	case runner.ModelError:
		models.HandleFailure(local, msg)
	case runner.Evicted:
		models.HandleEvicted(local, msg.ID)
	case runner.Ready:
		s.handleRankWoke(local, msg)
	default:
		return false
	}
	s.advance()
	return true
}

func (s *switcher) handleHello(local int, hello runner.Hello) {
	loading, err := s.parking.handleHello(local, hello)
	if err != nil {
		s.faults.handleConnectionFailed(local, err)
	} else if loading {
		s.advance()
	}
}

func (s *switcher) handleRankWoke(local int, msg runner.Ready) {
	if msg.ID == 0 {
		s.faults.handleConnectionFailed(local, fmt.Errorf("%w: ready has no id, although hello had parking", runner.ErrProtocol))
		return
	}
	models := s.parking.models()
	responded, waking := models.Waking(msg.ID)
	if !waking {
		return
	}
	s.readiness.setReadyRanks(responded)
	if s.loader.acceptReady(local, msg) {
		models.HandleWoke(local, msg.ID)
	}
}

func (s *switcher) preload(order *linkpb.Preload) {
	if s.status.isClosing() || !s.parking.canSwitch() {
		return
	}
	before := s.parking.latestReport()
	s.parking.models().Preload(keyOf(order.GetModel(), order.GetPins()), order.GetEvict())
	s.advance()
	if s.parking.latestReport() == before { // resend the unchanged report, or the leader would assume that the order took effect
		s.out.send(before)
	}
}

func (s *switcher) switchModel(order *linkpb.KeeperOrder, o *linkpb.Switch) {
	run := o.GetRun()
	if run.GetGang() != "" && AttemptOf(run) == s.status.lastAttempt() { // the run has started since the order was sent
		return
	}
	if why := s.switchRefusal(run); why != "" {
		s.out.refuse(order, why)
		return
	}
	s.parking.models().SetRanking(o.GetRanking())
	sw, switching := s.parking.orderedSwitch()
	if switching && sw.Key == modelOf(run) && sw.For == AttemptOf(run) {
		return
	}

	previous := modelOf(s.status.preparedFor())
	s.status.prepareFor(run)
	s.transfers.discardPrefetch()
	s.out.do(BeginSwitch{s.status.preparedFor()})
	message := fmt.Sprintf("Switching to model %s: preparing gang %s%s", run.GetModel(), run.GetGang(), describeOwner(run))
	s.out.do(EmitTaskEvent{Message: Clip(message, MaxMessageBytes), Kind: TaskEventBusy})
	s.parking.beginSwitch(previous, run)
	s.advance()
}

// switchRefusal returns why the lane cannot switch models for a run, or "".
func (s *switcher) switchRefusal(run *linkpb.Run) string {
	switch {
	case s.status.isClosing():
		return "the lane is closing"
	case !s.parking.canSwitch():
		return "the lane cannot switch models"
	case s.status.current() != nil:
		return fmt.Sprintf("the lane is running %v", s.status.current().attempt())
	case run.GetModel() == "":
		return "the command has no model"
	case !sameImage(s.status.preparedFor(), run):
		return "the lane has another image than the gang"
	}
	return sharingRefusal(s.status.preparedFor(), run)
}

// advance is called after any event that may have changed the lane's models.
func (s *switcher) advance() {
	if s.status.isClosing() {
		return
	}
	models := s.parking.models()
	ended := models.Advance()
	if key, ok := models.Active(); ok {
		s.leaks.setActiveModel(key)
	}
	s.leaks.setModelBytes(models.PrivateBytes())

	switch {
	case !s.parking.canSwitch():
		if ended != nil {
			s.handleFirstLoadEnded(ended.Failure)
		}
	case ended == nil:
		s.parking.reportChanges()
	case ended.Failure == nil:
		s.handleSwitchSucceeded(ended)
	default:
		s.handleSwitchFailed(ended)
	}
}

// handleFirstLoadEnded handles the end of the first load in the same way as for a runner that does not park.
func (s *switcher) handleFirstLoadEnded(f *modelset.Failure) {
	switch {
	case f == nil:
		s.parking.reportChanges()
		s.loader.handleRunnerReady()
	case f.Err != nil:
		s.loader.handleStartFailed(f.Err)
	default:
		s.loader.handleRunnerFailed(f.Local, runner.Error{Class: runnerClass(f.Class), Message: f.Message})
	}
}

func (s *switcher) handleSwitchSucceeded(sw *modelset.Switch) {
	s.parking.reportChanges()
	now := s.clock.Now()
	took := now.Sub(sw.Began)
	report := s.loader.readyReport()
	switch sw.Kind {
	case modelset.KindWake:
		report.GetReady().WakeMillis = positiveMillis(now.Sub(sw.WokenAt))
	case modelset.KindLoad:
		report.GetReady().LoadMillis = positiveMillis(took)
	}
	s.status.setIdle()
	s.out.send(report)
	s.out.emitIdle(TaskEventIdle, "Switched to model %s in %.1f s", sw.Key.Ref, took.Seconds())
}

func positiveMillis(d time.Duration) uint32 { return uint32(max(d.Milliseconds(), 1)) }

func (s *switcher) handleSwitchFailed(sw *modelset.Switch) {
	f := *sw.Failure
	if f.Err != nil {
		f.Class = cmp.Or(nodeErrorClass(f.Err), runner.ClassLoad)
	} else {
		f.Class = runnerClass(f.Class)
	}
	s.parking.reportSwitchFailed(sw.For, f.Class, f.String(), f.Fatal)
	if f.Fatal {
		reason := fmt.Sprintf("failed to switch to model %s: %v", sw.Key.Ref, f)
		s.closer.fail(closeDetails{cause: closedByRunner, reason: reason, exit: lane.Exit{Code: classExitCode(f.Class)}})
		return
	}
	s.parking.reportChanges()
	s.loader.becomeIdle()
	s.out.emitIdle(TaskEventIdle, "Failed to switch to model %s: %v", sw.Key.Ref, f)
}

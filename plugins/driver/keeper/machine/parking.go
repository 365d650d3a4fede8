package machine

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/plugins/driver/keeper/machine/modelset"
)

// parking records whether the runner has accepted the offer to park models, and what has been reported to the leader
// about those models.
type parking struct {
	settings *settings
	clock    *clock
	out      *outbox
	status   *status

	// greeted records which ranks have sent runner.Hello.
	greeted []bool
	// set is nil unless the runner has accepted the offer.
	set *modelset.Set
	// lastReport is the latest Parking report. It is nil until the first model is ready.
	lastReport *linkpb.KeeperReport
	// switched is true once a model other than the first has been requested.
	switched bool
	// failureReport is the latest SwitchFailed report, until the next switch or run.
	failureReport *linkpb.KeeperReport
}

func (p *parking) isOffered() bool {
	run := p.status.preparedFor()
	return p.settings.resident && run.GetParkBytes() > 0 && run.GetModel() != ""
}

// models returns the lane's models, or nil unless the lane parks.
func (p *parking) models() *modelset.Set { return p.set }

// canSwitch reports whether the lane parks, and its first model has been loaded.
func (p *parking) canSwitch() bool { return p.lastReport != nil }

// handleHello handles a rank's hello. Once all ranks have accepted the offer, it starts the first load and returns
// true. It fails if the rank violates the protocol.
func (p *parking) handleHello(local int, hello runner.Hello) (loading bool, err error) {
	run := p.status.preparedFor()
	switch {
	case p.greeted != nil && p.greeted[local]:
		return false, nil
	case hello.Parking && !p.isOffered():
		return false, fmt.Errorf("%w: hello has parking, but %s is not set", runner.ErrProtocol, runner.EnvParking)
	case p.greeted == nil:
		p.greeted = make([]bool, p.settings.ranks)
		if hello.Parking {
			config := modelset.Config{BudgetBytes: run.GetParkBytes(), Ranks: p.settings.ranks, ReadyTimeout: p.settings.readyTimeout}
			p.set = modelset.New(config, p.clock, modelActions{p.out})
		}
	case hello.Parking != (p.set != nil):
		return false, fmt.Errorf("%w: only some ranks have parking in their hello", runner.ErrProtocol)
	}
	p.greeted[local] = true
	if !hello.Parking || slices.Contains(p.greeted, false) {
		return false, nil
	}
	p.set.BeginSwitch(AttemptOf(run), modelOf(run))
	return true, nil
}

// orderedSwitch returns the unfinished switch, if there is one. The lane's first load does not count.
func (p *parking) orderedSwitch() (modelset.Switch, bool) {
	if !p.canSwitch() {
		return modelset.Switch{}, false
	}
	return p.set.Switching()
}

// beginSwitch starts a switch, replacing any unfinished one.
func (p *parking) beginSwitch(from modelset.Key, run *linkpb.Run) {
	to := modelOf(run)
	p.switched = p.switched || to != from
	p.clearFailure()
	p.set.BeginSwitch(AttemptOf(run), to)
}

// holdsModel reports whether an idle lane's active model is the run's model. Leaders that predate parking send no
// model, and assume that the lane still has its first one.
func (p *parking) holdsModel(run *linkpb.Run) bool {
	switch {
	case p.set == nil:
		return true
	case run.GetModel() == "":
		return !p.switched
	}
	active, _ := p.set.Active()
	return active == modelOf(run)
}

func (p *parking) holdsPins(run *linkpb.Run) bool {
	if p.switched { // holdsModel checks the model's pin
		return sameImage(p.status.preparedFor(), run)
	}
	return samePins(p.status.preparedFor(), run)
}

// latestReport returns the latest Parking report, or nil until the first model is ready.
func (p *parking) latestReport() *linkpb.KeeperReport { return p.lastReport }

// reportChanges describes the models to the leader if they have changed.
func (p *parking) reportChanges() {
	current := p.set.Report()
	if !proto.Equal(current, p.lastReport.GetParking()) {
		p.lastReport = &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Parking{Parking: current}}
		p.out.send(p.lastReport)
	}
}

func (p *parking) reportSwitchFailed(a runner.Attempt, class, message string, closing bool) {
	failed := &linkpb.SwitchFailed{
		Gang:    a.Gang,
		Attempt: uint32(a.Number),
		Class:   Clip(class, MaxNameBytes),
		Message: Clip(message, MaxMessageBytes),
		Closing: closing,
	}
	p.failureReport = &linkpb.KeeperReport{Report: &linkpb.KeeperReport_SwitchFailed{SwitchFailed: failed}}
	p.out.send(p.failureReport)
}

// interruptSwitch reports an unfinished switch as failed when the runner fails.
func (p *parking) interruptSwitch(reason string, exitCode int) {
	sw, switching := p.orderedSwitch()
	if !switching || p.failureReport != nil {
		return
	}
	class := runner.ClassLoad
	if exitCode == runner.ExitNotFound {
		class = runner.ClassBadModel
	}
	p.reportSwitchFailed(sw.For, class, reason, true)
}

func (p *parking) clearFailure() { p.failureReport = nil }

func (p *parking) replay() []*linkpb.KeeperReport {
	var reports []*linkpb.KeeperReport
	if p.failureReport != nil {
		reports = append(reports, p.failureReport)
	}
	if p.lastReport != nil {
		reports = append(reports, p.lastReport)
	}
	return reports
}

// modelActions turns the requests of a modelset.Set into actions.
type modelActions struct{ out *outbox }

func (a modelActions) Open(id int, name, version string) {
	a.out.do(OpenModel{ID: id, Name: name, Version: version})
}

func (a modelActions) Broadcast(message runner.Message) { a.out.do(Broadcast{message}) }

func (a modelActions) Measure(id int) { a.out.do(MeasureModel{id}) }

func (a modelActions) Close(id int) { a.out.do(CloseModel{id}) }

func (a modelActions) Warn(message string) { a.out.emit("%s", message) }

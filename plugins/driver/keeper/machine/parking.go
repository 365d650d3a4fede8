package machine

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
)

// parking connects a lane's models to its ranks and to the leader.
type parking struct {
	// greeted has the ranks that have said hello.
	greeted []bool
	// models is nil unless the runner has accepted the offer to park.
	models *modelSet
	// reported is the latest report; nil until the first model is ready.
	reported *linkpb.Parking
	// switched is true once a model other than the first has been asked for.
	switched bool
	// failed is the latest SwitchFailed, until the next switch or run.
	failed *linkpb.KeeperReport
}

func (p *parking) replay() (reports []*linkpb.KeeperReport) {
	if p.failed != nil {
		reports = append(reports, p.failed)
	}
	if p.reported != nil {
		reports = append(reports, p.report())
	}
	return reports
}

func (p *parking) report() *linkpb.KeeperReport {
	return &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Parking{Parking: p.reported}}
}

func (m *Machine) offersParking() bool {
	return m.resident && m.openedFor.GetParkBytes() > 0 && m.openedFor.GetModel() != ""
}

// applyToModels reports whether the event concerns only the lane's models.
func (m *Machine) applyToModels(e Event) bool {
	if m.ending != nil {
		return false
	}
	if said, is := e.(Said); is {
		if hello, is := said.Message.(runner.Hello); is {
			m.greet(said.Local, hello)
			return true
		}
	}
	s := m.parking.models
	if s == nil {
		return false
	}
	s.now = m.now
	switch e := e.(type) {
	case Said:
		if !m.saidOfModel(e) {
			return false
		}
	case ModelOpened:
		s.opened(e)
	case ModelMeasured:
		s.measured(e)
	case ModelClosed:
		s.closed(e)
	case ModelDiscarded:
		if !s.discarded(e) {
			m.pinDiscarded(e.Err)
		}
	case MemorySampled:
		s.sampled(e)
	default:
		return false
	}
	m.advanceModels()
	return true
}

// greet starts the first load once all ranks have accepted the offer to park.
func (m *Machine) greet(local int, hello runner.Hello) {
	p := &m.parking
	switch {
	case p.greeted != nil && p.greeted[local]:
		return
	case hello.Parking && !m.offersParking():
		m.broke(Broke{local, fmt.Errorf("%w: hello has parking, but %s is not set", runner.ErrProtocol, runner.EnvParking)})
		return
	case p.greeted == nil:
		p.greeted = make([]bool, m.ranks)
		if hello.Parking {
			p.models = &modelSet{
				budget: int64(min(m.openedFor.GetParkBytes(), unlimitedHeadroom)), ranks: m.ranks, do: m.do, now: m.now,
				preloadTimeout: min(m.readyTimeout, maxPreloadTime), headroom: unlimitedHeadroom,
			}
		}
	case hello.Parking != (p.models != nil):
		m.broke(Broke{local, fmt.Errorf("%w: only some ranks have parking in their hello", runner.ErrProtocol)})
		return
	}
	if p.greeted[local] = true; hello.Parking && !slices.Contains(p.greeted, false) {
		p.models.now = m.now
		p.models.beginSwitch(m.openedFor)
		m.advanceModels()
	}
}

func (m *Machine) saidOfModel(e Said) bool {
	switch s := m.parking.models; msg := e.Message.(type) {
	case runner.Loaded:
		s.loaded(e.Local, msg)
	case runner.ModelError:
		s.failed(e.Local, msg)
	case runner.Evicted:
		s.evicted(e.Local, msg)
	case runner.Ready:
		m.rankWoke(e.Local, msg)
	default:
		return false
	}
	return true
}

func (m *Machine) rankWoke(local int, msg runner.Ready) {
	if msg.ID == 0 {
		m.broke(Broke{local, fmt.Errorf("%w: ready has no id, although hello had parking", runner.ErrProtocol)})
		return
	}
	x := m.parking.models.expecting(msg.ID, modelWaking)
	if x == nil {
		return
	}
	copy(m.ready, x.answered)
	if m.acceptReady(local, msg) && x.answer(local) {
		x.state = modelActive
	}
}

func (m *Machine) preload(order *linkpb.Preload) {
	if m.ending != nil || m.parking.reported == nil {
		return
	}
	before := m.parking.reported
	m.parking.models.preload(order)
	if m.advanceModels(); m.parking.reported == before { // the leader assumes that the order took effect
		m.do(Report{m.parking.report()})
	}
}

// advanceModels follows whatever may have changed the lane's models.
func (m *Machine) advanceModels() {
	if m.ending != nil {
		return
	}
	s := m.parking.models
	ended := s.advance()
	m.health.observe(s)
	switch {
	case ended != nil && ended.failure != nil:
		m.switchFailed(ended)
	case ended != nil:
		m.switchSucceeded(ended)
	case m.parking.reported != nil:
		m.reportParking()
	}
}

func (m *Machine) reportParking() {
	p := &m.parking
	if report := p.models.report(); !proto.Equal(report, p.reported) {
		p.reported = report
		m.do(Report{p.report()})
	}
}

package machine

import (
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/keeper/machine/contact"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// New returns the machine of a lane that is not admitted yet.
func New(c lane.Config, now time.Time) *Machine {
	m := &Machine{settings: newSettings(c), clock: &clock{}}
	m.addOwners(c, now)
	m.addTransitions()
	return m
}

func (m *Machine) addOwners(c lane.Config, now time.Time) {
	m.out = &outbox{}
	m.contact = &contact.Contact{}
	m.readiness = &readiness{ready: make([]bool, m.settings.ranks)}
	m.leaks = &leakDetector{}
	m.status = &status{
		settings:     m.settings,
		state:        linkpb.LaneState_LANE_STATE_NEW,
		admitBy:      now.Add(m.settings.admitTimeout),
		writesVolume: len(c.SharedPaths()) > 0,
	}
	m.parking = &parking{
		settings: m.settings,
		clock:    m.clock,
		out:      m.out,
		status:   m.status,
	}
	m.closer = &closer{
		settings: m.settings,
		clock:    m.clock,
		out:      m.out,
		status:   m.status,
		parking:  m.parking,
	}
	m.transfers = &transfers{
		settings:  m.settings,
		clock:     m.clock,
		out:       m.out,
		status:    m.status,
		readiness: m.readiness,
		parking:   m.parking,
	}
}

// addTransitions builds the layers from the bottom up, so that no type can hold a type of a higher layer.
func (m *Machine) addTransitions() {
	m.stopper = &stopper{
		settings:  m.settings,
		clock:     m.clock,
		out:       m.out,
		status:    m.status,
		readiness: m.readiness,
		closer:    m.closer,
	}
	m.loader = &loader{
		settings:  m.settings,
		clock:     m.clock,
		out:       m.out,
		status:    m.status,
		readiness: m.readiness,
		parking:   m.parking,
		closer:    m.closer,
	}
	m.finisher = &finisher{
		settings: m.settings,
		out:      m.out,
		status:   m.status,
		leaks:    m.leaks,
		stopper:  m.stopper,
	}
	m.checkpointer = &checkpointer{
		settings:  m.settings,
		clock:     m.clock,
		out:       m.out,
		status:    m.status,
		contact:   m.contact,
		readiness: m.readiness,
		finisher:  m.finisher,
	}
	m.faults = &faultHandler{
		settings: m.settings,
		clock:    m.clock,
		out:      m.out,
		status:   m.status,
		contact:  m.contact,
		loader:   m.loader,
		finisher: m.finisher,
		stopper:  m.stopper,
		closer:   m.closer,
	}
	m.admitter = &admitter{
		settings:  m.settings,
		clock:     m.clock,
		out:       m.out,
		status:    m.status,
		readiness: m.readiness,
		parking:   m.parking,
		transfers: m.transfers,
		closer:    m.closer,
	}
	m.switcher = &switcher{
		clock:     m.clock,
		out:       m.out,
		status:    m.status,
		readiness: m.readiness,
		parking:   m.parking,
		leaks:     m.leaks,
		transfers: m.transfers,
		faults:    m.faults,
		loader:    m.loader,
		closer:    m.closer,
	}
	m.monitor = &monitor{
		settings:     m.settings,
		out:          m.out,
		status:       m.status,
		readiness:    m.readiness,
		faults:       m.faults,
		checkpointer: m.checkpointer,
		loader:       m.loader,
		finisher:     m.finisher,
		stopper:      m.stopper,
	}
	m.watchdog = &watchdog{
		clock:   m.clock,
		out:     m.out,
		status:  m.status,
		contact: m.contact,
		closer:  m.closer,
	}
}

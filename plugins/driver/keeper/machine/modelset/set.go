// Package modelset manages the models of a lane that parks, and keeps them within the lane's budget of host RAM.
//
// Responses from the ranks and from the keeper's I/O only record facts. Set.Advance then takes whatever step is
// possible, so the order of the responses does not matter.
package modelset

import (
	"cmp"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
)

// Clock provides the time of the event that is being applied.
type Clock interface{ Now() time.Time }

// Actions receives the work that a Set requests.
type Actions interface {
	// Open leases a model's files. The result is passed to Set.HandleOpened.
	Open(id int, name, version string)
	// Broadcast sends a runner.Load, Wake or Evict to all ranks.
	Broadcast(runner.Message)
	// Measure measures the size of a model's shared directory. The result is passed to Set.HandleMeasured.
	Measure(id int)
	// Close undoes Open. The result is passed to Set.HandleClosed.
	Close(id int)
	// Warn adds an event to the Nomad task.
	Warn(message string)
}

// Config holds the limits of a Set.
type Config struct {
	BudgetBytes uint64
	Ranks       int
	// ReadyTimeout also limits a background load.
	ReadyTimeout time.Duration
}

// Set holds a lane's models, and decides which of them to load, wake and evict to stay within the budget.
type Set struct {
	clock          Clock
	actions        Actions
	preloadTimeout time.Duration

	models    inventory
	history   history
	backoff   preloadBackoff
	switching *activation // nil unless the lane is loading
}

// New returns a Set without models.
func New(c Config, clock Clock, actions Actions) *Set {
	return &Set{
		clock:          clock,
		actions:        actions,
		preloadTimeout: min(c.ReadyTimeout, maxPreloadTime),
		models: inventory{
			clock:         clock,
			actions:       actions,
			ranks:         c.Ranks,
			budgetBytes:   int64(min(c.BudgetBytes, unlimitedHeadroom)),
			headroomBytes: unlimitedHeadroom,
		},
	}
}

// Advance takes the steps that have become possible. It returns the switch that has just ended, or nil.
func (s *Set) Advance() *Switch {
	s.expirePreload()
	s.evictUnwanted()

	var ended *Switch
	if s.switching != nil && s.advanceSwitch() {
		ended = &s.switching.Switch
		s.switching = nil
	}
	if s.switching == nil && s.models.firstInState(active) != nil {
		s.advancePreload()
	}
	return ended
}

// Deadline returns when Advance must be called even if nothing happens, or the zero time if it need not be.
func (s *Set) Deadline() time.Time {
	var earliest time.Time
	for _, at := range []time.Time{s.backoff.until, s.preloadDeadline(), s.switching.evictionDeadline()} {
		if !at.IsZero() && (earliest.IsZero() || at.Before(earliest)) {
			earliest = at
		}
	}
	return earliest
}

// estimatedBytes returns the memory that a model probably needs. It is at least 1, because a limit of 0 means a load
// directly onto the GPUs.
func (s *Set) estimatedBytes(m *model) int64 {
	return cmp.Or(s.history.bytes(m.key), m.files.Bytes, 1)
}

// evictParked evicts the least valuable parked models until enough returns true, or none is left.
func (s *Set) evictParked(enough func() bool) {
	for _, m := range s.models.byValue() {
		if m.state == parked && !s.switching.targets(m) && !enough() {
			s.models.evict(m)
		}
	}
}

// evictUnwanted evicts the unwanted models, and abandons the work of a switch that was replaced.
func (s *Set) evictUnwanted() {
	for _, m := range s.models.all {
		if s.switching.targets(m) || m.state == opening || m.state > parked {
			continue
		}
		abandoned := !m.background && m.state <= loading
		if m.unwanted || m.direct || abandoned {
			s.models.evict(m)
		}
	}
}

// Active returns the model on the GPUs, if there is one.
func (s *Set) Active() (Key, bool) {
	m := s.models.firstInState(active)
	if m == nil {
		return Key{}, false
	}
	return m.key, true
}

// PrivateBytes returns the memory that the ranks hold for models outside the shared directories. It is not exact
// during a load or an eviction.
func (s *Set) PrivateBytes() (bytes int64, exact bool) {
	for _, m := range s.models.all {
		bytes += m.privateBytes
	}
	return bytes, s.models.firstInState(loading) == nil && s.models.firstInState(evicting) == nil
}

// Report describes the lane as it will be once the current switch has succeeded.
func (s *Set) Report() *linkpb.Parking {
	current, _ := s.Active()
	if s.switching != nil {
		current = s.switching.Key
	}
	budget := s.models.budgetBytes
	report := &linkpb.Parking{BudgetBytes: uint64(budget), Model: current.Ref, NoPreload: !s.mayPreload()}
	typical := s.history.typicalBytes(budget)
	free := budget
	for _, m := range s.models.all {
		switch {
		case m.key == current && m.direct && !m.isUnloading():
			free = 0
			continue
		case m.isUnloading() || m.unwanted || m.direct:
			continue
		case m.key == current:
			report.ActiveBytes = uint64(m.bytes)
		default:
			other := &linkpb.ParkedModel{Model: m.key.Ref, Bytes: uint64(m.chargedBytes()), Loading: m.state < parked}
			report.Models = append(report.Models, other)
		}
		if m.state < parked {
			free -= cmp.Or(s.history.bytes(m.key), typical)
		}
		free -= m.bytes
	}
	slots := int64(len(report.Models)) + max(free, 0)/typical
	report.Slots = uint32(min(slots, gang.MaxParkedModels))
	return report
}

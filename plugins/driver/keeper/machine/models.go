package machine

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
)

// unlimitedHeadroom stands for a lane without a memory limit. Sums with it do not overflow.
const unlimitedHeadroom = 1 << 60

// modelKey identifies a set of weights. A name can stand for several versions over time.
type modelKey struct{ ref, version string }

func keyOf(ref string, pins []*linkpb.Pin) modelKey {
	return modelKey{ref, pinDigest(pins, gang.PinModel)}
}

func pinDigest(pins []*linkpb.Pin, kind gang.PinKind) string {
	for _, pin := range pins {
		if gang.PinKind(pin.GetKind()) == kind {
			return pin.GetDigest()
		}
	}
	return ""
}

type modelState int

const (
	modelOpening modelState = iota
	modelOpened             // waits for room
	modelLoading
	modelMeasuring
	modelParked
	modelWaking
	modelActive
	modelEvicting
	modelClosing
)

// model is one copy of a model in the lane.
type model struct {
	id     int
	key    modelKey
	state  modelState
	opened ModelOpened
	// answered has the ranks that have answered the latest order.
	answered []bool
	// since is when it was opened, parked or evicted.
	since time.Time

	// reservedBytes is the Load's limit, which counts towards the budget until the model is measured.
	reservedBytes int64
	bytes         int64
	privateBytes  int64 // the part of bytes outside the shared directory

	background bool
	// direct is true if it is loaded straight onto the GPUs, and so cannot be parked.
	direct bool
	// unwanted is true if it is to be evicted as soon as that is possible.
	unwanted bool
	// blocking is true if the ranks or their GPUs are occupied until its eviction ends.
	blocking bool
}

func (x *model) leaving() bool { return x.state >= modelEvicting }

func (x *model) chargedBytes() int64 { return x.reservedBytes + x.bytes }

// answer records a rank's answer, and reports whether all ranks have answered.
func (x *model) answer(local int) bool {
	x.answered[local] = true
	return !slices.Contains(x.answered, false)
}

// modelSet owns the models of a lane that parks, and keeps them within its budget. Events only record
// facts. advance then takes whatever step is possible, so the order of events does not matter.
type modelSet struct {
	budget         int64
	ranks          int
	preloadTimeout time.Duration
	do             func(Action)
	now            time.Time

	models   []*model
	lastID   int
	history  modelHistory
	ranking  []string // of the latest Switch
	headroom int64

	switching *modelSwitch // nil unless the lane is loading
	// preloadAt is when background loads may resume; zero if they may now.
	preloadAt          time.Time
	preloadUnsupported bool
}

func (s *modelSet) first(match func(*model) bool) *model {
	if i := slices.IndexFunc(s.models, match); i >= 0 {
		return s.models[i]
	}
	return nil
}

func (s *modelSet) in(state modelState) *model {
	return s.first(func(x *model) bool { return x.state == state })
}

// find returns the usable copy of a model, or nil.
func (s *modelSet) find(key modelKey) *model {
	return s.first(func(x *model) bool { return x.key == key && !x.leaving() })
}

// expecting returns a model if it is in the state in which an answer applies, and otherwise nil.
func (s *modelSet) expecting(id int, state modelState) *model {
	return s.first(func(x *model) bool { return x.id == id && x.state == state })
}

// isTarget reports whether the lane is switching to a model.
func (s *modelSet) isTarget(x *model) bool {
	return s.switching != nil && s.switching.failure == nil && s.switching.key == x.key && !x.leaving()
}

func (s *modelSet) sum(bytes func(*model) int64) (total int64) {
	for _, x := range s.models {
		total += bytes(x)
	}
	return total
}

// freeBytes is the unused part of the budget once all evictions have ended.
func (s *modelSet) freeBytes() int64 {
	return s.budget - s.sum(func(x *model) int64 {
		if x.leaving() {
			return 0
		}
		return x.chargedBytes()
	})
}

// full reports whether the lane holds as many models as it may, not counting those that wait for room.
func (s *modelSet) full() bool {
	held := 0
	for _, x := range s.models {
		if x.state > modelOpened && !x.leaving() {
			held++
		}
	}
	return held > gang.MaxParkedModels
}

// estimate is the room that a model probably needs. It is at least 1, because a limit of 0 has another meaning.
func (s *modelSet) estimate(x *model) int64 {
	return cmp.Or(s.history.bytes(x.key), x.opened.FileBytes, 1)
}

func (s *modelSet) open(key modelKey, background bool) {
	s.lastID++
	s.models = append(s.models, &model{id: s.lastID, key: key, background: background, since: s.now})
	s.do(OpenModel{ID: s.lastID, Name: gang.ModelName(key.ref), Version: key.version})
}

func (s *modelSet) order(x *model, state modelState, message runner.Message) {
	x.state, x.answered = state, make([]bool, s.ranks)
	s.do(Broadcast{message})
}

func (s *modelSet) load(x *model, maxBytes int64) {
	load := runner.Load{
		ID: x.id, MaxBytes: maxBytes, Background: x.background,
		Model: runner.Model{Name: gang.ModelName(x.key.ref), Version: x.key.version, Dir: x.opened.Dir},
	}
	if maxBytes > 0 {
		load.SharedDir = x.opened.SharedDir
	}
	x.reservedBytes, x.direct = maxBytes, maxBytes == 0
	s.order(x, modelLoading, load)
}

func (s *modelSet) evict(x *model) {
	switch x.state {
	case modelEvicting, modelClosing:
	case modelOpening:
		x.unwanted = true
	case modelOpened:
		s.close(x)
	default:
		x.blocking = x.direct || x.state >= modelWaking || x.state == modelLoading && !x.background
		x.since = s.now
		s.order(x, modelEvicting, runner.Evict{ID: x.id})
	}
}

func (s *modelSet) close(x *model) {
	x.state, x.blocking = modelClosing, false
	s.do(CloseModel{x.id})
}

// byValue lists the models from the least valuable.
func (s *modelSet) byValue() []*model {
	rank := func(x *model) int {
		if i := slices.Index(s.ranking, x.key.ref); i >= 0 {
			return i
		}
		return len(s.ranking)
	}
	order := slices.Clone(s.models)
	slices.SortStableFunc(order, func(a, b *model) int { return cmp.Or(rank(b)-rank(a), a.since.Compare(b.since)) })
	return order
}

// evictParked evicts the least valuable parked models until enough holds, or none is left.
func (s *modelSet) evictParked(enough func() bool) {
	for _, x := range s.byValue() {
		if x.state == modelParked && !s.isTarget(x) && !enough() {
			s.evict(x)
		}
	}
}

// evictUnwanted also abandons the work of a Switch that was replaced.
func (s *modelSet) evictUnwanted() {
	for _, x := range s.models {
		if s.isTarget(x) || x.state == modelOpening || x.state > modelParked {
			continue
		}
		if x.unwanted || x.direct || !x.background && x.state <= modelLoading {
			s.evict(x)
		}
	}
}

// advance takes the steps that have become possible. It returns the switch that has just ended, or nil.
func (s *modelSet) advance() (ended *modelSwitch) {
	s.expirePreload()
	s.evictUnwanted()
	if s.switching != nil && s.advanceSwitch() {
		ended, s.switching = s.switching, nil
	}
	if s.switching == nil && s.in(modelActive) != nil {
		s.advancePreload()
	}
	return ended
}

// deadline is when advance must be called even if nothing happens; zero for never.
func (s *modelSet) deadline() (at time.Time) {
	for _, t := range []time.Time{s.preloadAt, s.preloadDeadline(), s.evictionDeadline()} {
		if !t.IsZero() && (at.IsZero() || t.Before(at)) {
			at = t
		}
	}
	return at
}

// report describes the lane as it will be once the current switch has succeeded.
func (s *modelSet) report() *linkpb.Parking {
	var current modelKey
	if w := s.switching; w != nil {
		current = w.key
	} else if x := s.in(modelActive); x != nil {
		current = x.key
	}
	report := &linkpb.Parking{BudgetBytes: uint64(s.budget), Model: current.ref, NoPreload: !s.mayPreload()}
	typical, free := s.history.typicalBytes(s.budget), s.budget
	for _, x := range s.models {
		switch {
		case x.key == current && x.direct && !x.leaving():
			free = 0
			continue
		case x.leaving() || x.unwanted || x.direct:
			continue
		case x.key == current:
			report.ActiveBytes = uint64(x.bytes)
		default:
			report.Models = append(report.Models, &linkpb.ParkedModel{Model: x.key.ref, Bytes: uint64(x.chargedBytes()), Loading: x.state < modelParked})
		}
		if x.state < modelParked {
			free -= cmp.Or(s.history.bytes(x.key), typical)
		}
		free -= x.bytes
	}
	report.Slots = uint32(min(int64(len(report.Models))+max(free, 0)/typical, gang.MaxParkedModels))
	return report
}

package modelset

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/runner"
)

const (
	// unlimitedHeadroom is the headroom of a lane without a memory limit. Sums with it do not overflow.
	unlimitedHeadroom = 1 << 60
	// freeingTime is how long an eviction is expected to take to free memory. After that, other models are evicted in
	// its place.
	freeingTime = 5 * time.Second
)

// inventory lists the models of a lane, accounts for their memory, and sends the orders that change their states.
type inventory struct {
	clock       Clock
	actions     Actions
	ranks       int
	budgetBytes int64

	all           []*model
	lastID        int
	ranking       []string // the most valuable model first
	headroomBytes int64    // how many more bytes the lane can safely use, as of the latest sample
}

func (inv *inventory) first(match func(*model) bool) *model {
	if i := slices.IndexFunc(inv.all, match); i >= 0 {
		return inv.all[i]
	}
	return nil
}

// firstInState returns a model that is in the given state, or nil.
func (inv *inventory) firstInState(state state) *model {
	return inv.first(func(m *model) bool { return m.state == state })
}

// find returns the usable copy of a model, or nil.
func (inv *inventory) find(key Key) *model {
	return inv.first(func(m *model) bool { return m.key == key && !m.isUnloading() })
}

// findInState returns the model with the given ID if it is in the given state, and otherwise nil.
func (inv *inventory) findInState(id int, state state) *model {
	return inv.first(func(m *model) bool { return m.id == id && m.state == state })
}

func (inv *inventory) setRanking(ranking []string) { inv.ranking = ranking }

func (inv *inventory) isRanked(m *model) bool { return slices.Contains(inv.ranking, m.key.Ref) }

// byValue returns the models, the least valuable first.
func (inv *inventory) byValue() []*model {
	position := func(m *model) int {
		if i := slices.Index(inv.ranking, m.key.Ref); i >= 0 {
			return i
		}
		return len(inv.ranking)
	}
	order := slices.Clone(inv.all)
	slices.SortStableFunc(order, func(a, b *model) int { return cmp.Or(position(b)-position(a), a.since.Compare(b.since)) })
	return order
}

// freeBytes returns the unused part of the budget once all evictions have ended.
func (inv *inventory) freeBytes() int64 {
	free := inv.budgetBytes
	for _, m := range inv.all {
		if !m.isUnloading() {
			free -= m.chargedBytes()
		}
	}
	return free
}

func (inv *inventory) setHeadroom(bytes int64) { inv.headroomBytes = bytes }

// expectedHeadroom returns the headroom once the recent evictions have ended.
func (inv *inventory) expectedHeadroom() int64 {
	headroom := inv.headroomBytes
	for _, m := range inv.all {
		if m.isUnloading() && inv.clock.Now().Sub(m.since) < freeingTime {
			headroom += m.bytes
		}
	}
	return headroom
}

// isFull reports whether the lane holds the maximum number of models. Models that wait for memory do not count.
func (inv *inventory) isFull() bool {
	held := 0
	for _, m := range inv.all {
		if m.state > opened && !m.isUnloading() {
			held++
		}
	}
	return held > gang.MaxParkedModels
}

func (inv *inventory) open(key Key, background bool) {
	inv.lastID++
	inv.all = append(inv.all, &model{id: inv.lastID, key: key, background: background, since: inv.clock.Now()})
	inv.actions.Open(inv.lastID, gang.ModelName(key.Ref), key.Version)
}

// load reads a model into at most maxBytes of host RAM or, if that is 0, straight onto the GPUs.
func (inv *inventory) load(m *model, maxBytes int64) {
	load := runner.Load{
		ID:         m.id,
		MaxBytes:   maxBytes,
		Background: m.background,
		Model:      runner.Model{Name: gang.ModelName(m.key.Ref), Version: m.key.Version, Dir: m.files.Dir},
	}
	if maxBytes > 0 {
		load.SharedDir = m.files.SharedDir
	}
	m.reservedBytes = maxBytes
	m.direct = maxBytes == 0
	inv.sendOrder(m, loading, load)
}

func (inv *inventory) wake(m *model) { inv.sendOrder(m, waking, runner.Wake{ID: m.id}) }

func (inv *inventory) evict(m *model) {
	switch m.state {
	case evicting, closing:
	case opening:
		m.unwanted = true
	case opened:
		inv.close(m)
	default:
		m.blocking = m.direct || m.state >= waking || m.state == loading && !m.background
		m.since = inv.clock.Now()
		inv.sendOrder(m, evicting, runner.Evict{ID: m.id})
	}
}

// sendOrder broadcasts an order about a model, and moves the model to the state in which it awaits the responses.
func (inv *inventory) sendOrder(m *model, next state, message runner.Message) {
	m.state = next
	m.responded = make([]bool, inv.ranks)
	inv.actions.Broadcast(message)
}

func (inv *inventory) close(m *model) {
	m.state = closing
	m.blocking = false
	inv.actions.Close(m.id)
}

func (inv *inventory) remove(m *model) {
	inv.all = slices.DeleteFunc(inv.all, func(other *model) bool { return other == m })
}

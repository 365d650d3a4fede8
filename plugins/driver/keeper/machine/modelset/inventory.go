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
	clock   Clock
	actions Actions
	ranks   int
	budget  int64

	all      []*model
	lastID   int
	ranking  []string // the most valuable model first
	headroom int64    // the latest sample
}

func (v *inventory) first(match func(*model) bool) *model {
	if i := slices.IndexFunc(v.all, match); i >= 0 {
		return v.all[i]
	}
	return nil
}

func (v *inventory) in(state state) *model {
	return v.first(func(x *model) bool { return x.state == state })
}

// find returns the usable copy of a model, or nil.
func (v *inventory) find(key Key) *model {
	return v.first(func(x *model) bool { return x.key == key && !x.isUnloading() })
}

// expecting returns the model with an ID if it is in the given state, in which a response is expected. Otherwise it
// returns nil.
func (v *inventory) expecting(id int, state state) *model {
	return v.first(func(x *model) bool { return x.id == id && x.state == state })
}

func (v *inventory) setRanking(ranking []string) { v.ranking = ranking }

func (v *inventory) isRanked(x *model) bool { return slices.Contains(v.ranking, x.key.Ref) }

// byValue returns the models, the least valuable first.
func (v *inventory) byValue() []*model {
	rank := func(x *model) int {
		if i := slices.Index(v.ranking, x.key.Ref); i >= 0 {
			return i
		}
		return len(v.ranking)
	}
	order := slices.Clone(v.all)
	slices.SortStableFunc(order, func(a, b *model) int { return cmp.Or(rank(b)-rank(a), a.since.Compare(b.since)) })
	return order
}

// freeBytes returns the unused part of the budget once all evictions have ended.
func (v *inventory) freeBytes() int64 {
	free := v.budget
	for _, x := range v.all {
		if !x.isUnloading() {
			free -= x.chargedBytes()
		}
	}
	return free
}

func (v *inventory) setHeadroom(bytes int64) { v.headroom = bytes }

// expectedHeadroom returns the headroom once the recent evictions have ended.
func (v *inventory) expectedHeadroom() int64 {
	headroom := v.headroom
	for _, x := range v.all {
		if x.isUnloading() && v.clock.Now().Sub(x.since) < freeingTime {
			headroom += x.bytes
		}
	}
	return headroom
}

// full reports whether the lane holds as many models as it may, not counting models that wait for memory.
func (v *inventory) full() bool {
	held := 0
	for _, x := range v.all {
		if x.state > opened && !x.isUnloading() {
			held++
		}
	}
	return held > gang.MaxParkedModels
}

func (v *inventory) open(key Key, background bool) {
	v.lastID++
	v.all = append(v.all, &model{id: v.lastID, key: key, background: background, since: v.clock.Now()})
	v.actions.Open(v.lastID, gang.ModelName(key.Ref), key.Version)
}

// load reads a model into at most maxBytes of host RAM or, if that is 0, straight onto the GPUs.
func (v *inventory) load(x *model, maxBytes int64) {
	load := runner.Load{
		ID:         x.id,
		MaxBytes:   maxBytes,
		Background: x.background,
		Model:      runner.Model{Name: gang.ModelName(x.key.Ref), Version: x.key.Version, Dir: x.files.Dir},
	}
	if maxBytes > 0 {
		load.SharedDir = x.files.SharedDir
	}
	x.reservedBytes = maxBytes
	x.direct = maxBytes == 0
	v.order(x, loading, load)
}

func (v *inventory) wake(x *model) { v.order(x, waking, runner.Wake{ID: x.id}) }

func (v *inventory) evict(x *model) {
	switch x.state {
	case evicting, closing:
	case opening:
		x.unwanted = true
	case opened:
		v.close(x)
	default:
		x.blocking = x.direct || x.state >= waking || x.state == loading && !x.background
		x.since = v.clock.Now()
		v.order(x, evicting, runner.Evict{ID: x.id})
	}
}

func (v *inventory) order(x *model, next state, message runner.Message) {
	x.state = next
	x.responded = make([]bool, v.ranks)
	v.actions.Broadcast(message)
}

func (v *inventory) close(x *model) {
	x.state = closing
	x.blocking = false
	v.actions.Close(x.id)
}

func (v *inventory) remove(x *model) {
	v.all = slices.DeleteFunc(v.all, func(other *model) bool { return other == x })
}

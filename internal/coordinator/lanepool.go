package coordinator

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/ledger"
	"github.com/gangd/gangd/internal/gang"
)

// lanePool owns the lanes: which exist, which GPUs they hold, and which can be
// reused. It charges a lane's tenant when the lane gives up its GPUs.
type lanePool struct {
	*env
	gangs  *gangTable
	ledger *ledger.Ledger
	pacer  *lanePacer

	byID   map[gang.LaneID]*lane
	sorted []*lane // by ID
	// holders are the lanes that hold each GPU in Nomad, by UUID, newest last.
	holders map[string][]*lane
	// forgotten are deleted lanes for which Nomad may still send events.
	forgotten map[gang.LaneID]pastLane
}

func newLanePool(e *env, gangs *gangTable, accounts *ledger.Ledger) *lanePool {
	return &lanePool{
		env: e, gangs: gangs, ledger: accounts, pacer: &lanePacer{env: e},
		byID: make(map[gang.LaneID]*lane), holders: make(map[string][]*lane), forgotten: make(map[gang.LaneID]pastLane),
	}
}

// get returns a lane, or nil.
func (p *lanePool) get(id gang.LaneID) *lane { return p.byID[id] }

func (p *lanePool) count() int { return len(p.byID) }

// holdersOf lists the lanes that hold a GPU, newest last.
func (p *lanePool) holdersOf(uuid string) []*lane { return p.holders[uuid] }

// holding lists the lanes that hold any of the GPUs, by ID.
func (p *lanePool) holding(uuids []string) []*lane {
	var out []*lane
	for _, u := range uuids {
		out = append(out, p.holders[u]...)
	}
	slices.SortFunc(out, func(a, b *lane) int { return cmp.Compare(a.rec.ID, b.rec.ID) })
	return slices.Compact(out)
}

// uncharged reports whether any lane of a gang has yet to be charged.
func (p *lanePool) uncharged(id gang.ID) bool {
	return slices.ContainsFunc(p.sorted, func(l *lane) bool { return l.rec.Gang == id && !l.rec.Charged })
}

// recentlyDeleted returns the node of a lane that was deleted within lateNews.
func (p *lanePool) recentlyDeleted(id gang.LaneID) (node string, ok bool) {
	past, ok := p.forgotten[id]
	return past.node, ok
}

func (p *lanePool) expireDeleted() {
	maps.DeleteFunc(p.forgotten, func(_ gang.LaneID, l pastLane) bool { return p.now.After(l.until) })
}

// pastLane is what is known of a lane that was forgotten, and until when.
type pastLane struct {
	node  string
	until time.Time
}

// all lists all lanes by their IDs. The list is kept, since each tick goes
// through it; what it returns does not change with the lanes.
func (p *lanePool) all() []*lane { return slices.Clone(p.sorted) }

func (p *lanePool) placeOf(id gang.LaneID) (int, bool) {
	return slices.BinarySearchFunc(p.sorted, id, func(l *lane, id gang.LaneID) int { return cmp.Compare(l.rec.ID, id) })
}

func (p *lanePool) add(l *lane) {
	at, known := p.placeOf(l.rec.ID)
	if known {
		p.sorted[at] = l
	} else {
		p.sorted = slices.Insert(p.sorted, at, l)
	}
	p.byID[l.rec.ID] = l
}

func (p *lanePool) drop(id gang.LaneID) {
	if at, known := p.placeOf(id); known {
		p.sorted = slices.Delete(p.sorted, at, at+1)
	}
	delete(p.byID, id)
}

// holder is the newest lane that holds a GPU; nil for none.
func (p *lanePool) holder(uuid string) *lane {
	if all := p.holders[uuid]; len(all) > 0 {
		return all[len(all)-1]
	}
	return nil
}

// holds notes that a lane has its GPUs, until free.
func (p *lanePool) holds(l *lane) {
	for _, u := range l.rec.UUIDs {
		p.holders[u] = append(p.holders[u], l)
	}
}

// free notes that a lane has given its GPUs back.
func (p *lanePool) free(l *lane) {
	l.tenure = tenureFreed
	p.charge(l)
	for _, u := range l.rec.UUIDs {
		p.holders[u] = slices.DeleteFunc(p.holders[u], func(o *lane) bool { return o == l })
		if len(p.holders[u]) == 0 {
			delete(p.holders, u)
		}
	}
}

// forget drops a closed lane that has left nothing in Nomad.
func (p *lanePool) forget(l *lane) {
	if l.purge == purgeDone && l.tenure == tenureFreed {
		l.tenure = tenureDeleted
		p.touch(l)
		p.drop(l.rec.ID)
		p.forgotten[l.rec.ID] = pastLane{l.rec.Node, p.now.Add(lateNews)}
	}
}

func (p *lanePool) purge(l *lane) {
	if l.purge == purgeNone {
		l.purge = purgeUnderWay
		p.act(PurgeLane{Lane: l.rec.ID, Job: l.rec.Job})
	}
}

// purgeAnew: Nomad has jobs of a lane after these were purged, as a leader that was
// deposed may still have opened it. One more purge than is needed does no harm, and so
// it does not matter whether the news is late.
func (p *lanePool) purgeAnew(l *lane) {
	l.purge = purgeNone
	p.purge(l)
}

// reach notes how far a lane has come; its gang's time of a part is that of its
// last lane. News of Nomad and of keepers comes on two ways: a lane that was
// admitted was allocated before, whoever tells of it first.
func (p *lanePool) reach(l *lane, to part) {
	times := new(gang.Times) // which nobody reads
	if g := p.gangs.ofRun(l.laneRun()); g != nil && g.rec.State == gang.Launching {
		times = &g.rec.Times
	}
	for l.reached < to {
		l.reached++
		switch l.reached {
		case partDispatched:
			l.openedAt = p.now
			times.Dispatched = gang.Millis(p.now)
		case partAllocated:
			times.Allocated = gang.Millis(p.now)
		case partAdmitted:
			times.Admitted = gang.Millis(p.now)
			l.startedAt = cmp.Or(l.startedAt, p.now)
		}
	}
}

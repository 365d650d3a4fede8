// Package lanes owns the leader's lanes: their records, their GPUs and the state of their keepers. Lane and Index are
// read-only. The transitions are methods of Pool, and each one stores what it changes.
package lanes

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/caches"
	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/ledger"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/coordinator/templates"
	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
)

// Config holds the settings of the same names in coordinator.Config. They are fixed for a term.
type Config struct {
	Fence           gang.Fence
	Lease, LaneIdle time.Duration
}

// Gang is the part of a gang that the pool reads.
type Gang interface {
	Run() msg.Run
	Tenant() string
	Tier() string
	Template() string
	Spec() *gang.Spec
	PreviousFailure() failure.Kind
	Work(attempt int) (gang.Work, bool)
}

// Gangs is the part of the gang table that the pool uses.
type Gangs interface {
	// Occupant returns the gang with this ID, or nil if it is unknown.
	Occupant(gang.ID) Gang
	// KeeperProtocol returns the minimum link protocol version of a keeper that can run a gang.
	KeeperProtocol(gang.ID) int
	// RecordLaneStage is called for each stage that a lane of the run reaches.
	RecordLaneStage(msg.Run, Stage)
	// BindCharge adds a gang to the transaction that is being built for a charge, which grows by at most ChargeBytes.
	BindCharge(gang.ID)
	ChargeBytes(gang.ID) int
	// Charge adds a lane's usage to its gang.
	Charge(l *Lane, gpuMillis int64)
	// VersionDigest returns the digest of a model version that gangs have requested, or "".
	VersionDigest(model string) string
	VersionInUse(model string) bool
}

// Pool owns the lanes. Only its methods change them, so that every change updates the indexes and reaches the step's writes.
type Pool struct {
	Index
	step        *step.Step
	gangs       Gangs
	templates   *templates.Registry
	caches      *caches.Caches
	ledger      *ledger.Ledger
	hourlyPrice func(node string) float64
	// keepsAllocation is the predicate from PostponePurges, or nil.
	keepsAllocation func(*Lane) bool
	// queue and inFlight limit the rate at which lanes are submitted to Nomad.
	queue    []queuedLane // sorted by tier priority, then by arrival
	inFlight []submittedLane
}

// NewPool returns an empty pool. hourlyPrice returns the price of a whole node.
func NewPool(cfg Config, s *step.Step, engine *feed.Engine, owner Gangs, registry *templates.Registry, cached *caches.Caches,
	accounts *ledger.Ledger, hourlyPrice func(node string) float64) *Pool {
	index := Index{cfg: cfg, engine: engine, byID: make(map[gang.LaneID]*Lane), holders: make(map[string][]*Lane), deleted: make(map[gang.LaneID]deletedLane)}
	return &Pool{Index: index, step: s, gangs: owner, templates: registry, caches: cached, ledger: accounts, hourlyPrice: hourlyPrice}
}

// storedLane adapts a lane to writeset.Record. It is unexported, so that only this package's transitions can write lanes.
type storedLane Lane

func (*storedLane) Kind() writeset.Kind { return writeset.Lane }

func (l *storedLane) Changes() []gang.Change {
	change := gang.Change{Key: gang.LaneKey(l.rec.Node, l.rec.ID)}
	if l.holdings != recordDeleted {
		change.Value = gang.Encode(&l.rec)
	}
	return []gang.Change{change}
}

// edit returns a lane's record for modification, and stores it at the end of the step.
func (p *Pool) edit(l *Lane) *gang.Lane {
	p.step.Writes().Add((*storedLane)(l))
	return p.editLazily(l)
}

// editLazily is like edit, but does not cause a write: the next edit stores the change. It is for changes that a new
// leader can recover or does not need.
func (p *Pool) editLazily(l *Lane) *gang.Lane {
	p.step.Lanes.Wake(l.rec.ID)
	return &l.rec
}

// moveTo changes a lane's state, and reports whether the transition is valid. A change to idle causes no write,
// because a keeper reports that state to each new leader.
func (p *Pool) moveTo(l *Lane, to gang.LaneState) bool {
	if l.rec.State == to {
		return true
	}
	next, err := l.rec.State.Next(to)
	if err != nil {
		p.step.ReportInternalError("change state of lane %s of gang %s: %w", l.rec.ID, l.rec.Gang, err)
		return false
	}
	if next == gang.LaneIdle {
		p.editLazily(l).State = next
	} else {
		p.edit(l).State = next
	}
	if next == gang.LaneClosing || next == gang.LaneLost || next == gang.LaneClosed {
		p.markPeersBroken(l)
	}
	return true
}

func (p *Pool) position(id gang.LaneID) (int, bool) {
	return slices.BinarySearchFunc(p.sorted, id, func(l *Lane, id gang.LaneID) int { return cmp.Compare(l.rec.ID, id) })
}

func (p *Pool) add(l *Lane) {
	if at, known := p.position(l.rec.ID); known {
		p.sorted[at] = l
	} else {
		p.sorted = slices.Insert(p.sorted, at, l)
	}
	p.byID[l.rec.ID] = l
	p.step.Lanes.Wake(l.rec.ID)
}

// holdGPUs registers a lane as a holder of its GPUs.
func (p *Pool) holdGPUs(l *Lane) {
	for _, u := range l.rec.UUIDs {
		p.holders[u] = append(p.holders[u], l)
	}
}

// freeGPUs undoes holdGPUs, and charges the lane.
func (p *Pool) freeGPUs(l *Lane) {
	l.holdings = gpusFreed
	p.charge(l)
	for _, u := range l.rec.UUIDs {
		p.holders[u] = slices.DeleteFunc(p.holders[u], func(o *Lane) bool { return o == l })
		if len(p.holders[u]) == 0 {
			delete(p.holders, u)
		}
	}
}

// advanceTo advances a lane through all stages up to the given one. It includes the earlier stages because Nomad's
// events and the keeper's reports arrive in any order.
func (p *Pool) advanceTo(l *Lane, to Stage) {
	for l.stage < to {
		l.stage++
		p.gangs.RecordLaneStage(l.Run(), l.stage)
		switch l.stage {
		case Dispatched:
			l.openedAt = p.step.Now()
		case Admitted:
			l.startedAt = cmp.Or(l.startedAt, p.step.Now())
		}
	}
}

// gangOf returns the gang whose current attempt has the lane, or nil.
func (p *Pool) gangOf(l *Lane) Gang {
	if g := p.gangs.Occupant(l.rec.Gang); g != nil && g.Run() == l.Run() {
		return g
	}
	return nil
}

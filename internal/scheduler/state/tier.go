package state

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/queue"
	"github.com/gangd/gangd/internal/scheduler/shape"
)

// Tier is a priority class with its pending and running gangs.
type Tier struct {
	contract.Tier
	Index int // the position in Engine.Tiers; 0 is the highest priority
	// QuotaHolds points to Engine.QuotaHolds, so that a gang's quotas can be checked without the engine.
	QuotaHolds *quotaHolds

	// The tier indexes its pending gangs twice: TenantLines groups them by tenant, and ShapeClasses by shape.
	TenantLines  []*TenantLine // sorted by tenant name
	ShapeClasses []*ShapeClass // sorted by Shape.Key
	QueuedGangs  int

	RunningGPUs int         // the GPUs that the tier's runs hold
	groups      []*RunGroup // the preemptible runs, sorted by pool

	// Credit is in GPU-seconds. The tier earns it while it waits below its min_share, and spends it while it runs
	// above that share. Enough credit lets it start a gang that is wider than the share.
	Credit float64
	// BlockedFor is how long the tier has continuously had a blocked gang. Once it reaches Config.FloodLimit, the
	// tier may start gangs ahead of higher tiers. If such a start exceeds the part of the cluster that this rule
	// allows, BlockedFor is set to minus the gang's protected time. The count thus restarts when that protection
	// ends.
	BlockedFor time.Duration
	// Peaks holds the recent demand of the tiers that preempt this one, oldest first.
	Peaks []Peak
	// Head is the tier's first blocked gang. StickyHead is a gang that has been the head for so long that it stays
	// first, regardless of fair share. Either may be nil.
	Head, StickyHead *Pending
}

// TenantLine holds one tenant's pending gangs in a tier, sorted by arrival.
type TenantLine struct {
	Tenant *fairshare.Account
	queue.Queue[*Pending]
	Deadlines     DeadlineIndex
	RequestedGPUs int // the total of the gangs that are not suspended
	// CursorOwner is the ID of the order.Ordering that last moved the cursor of the embedded Queue. Any other Ordering
	// must rewind the cursor first.
	CursorOwner uint64
}

// ShapeClass holds a tier's pending gangs of one shape, sorted by arrival. They all fit on the same GPUs, so one
// search covers them all.
type ShapeClass struct {
	Shape *shape.Shape
	Tier  *Tier
	queue.Queue[*Pending]
	Subqueues     []*Subqueue // sorted by tenant name
	RequestedGPUs int         // the total of the gangs that are not suspended
	SharedReason  classWait   // why the class's gangs are pending
}

// Subqueue holds a tier's pending gangs that have both the same tenant and the same shape, sorted by arrival.
type Subqueue struct {
	Class  *ShapeClass
	Tenant *fairshare.Account
	queue.Queue[*Pending]
	RequestedGPUs int // the total of the gangs that are not suspended
	// When one of these gangs exceeds its quota, the pass skips the others too. SkippedBy is the ID of that pass's
	// order.Ordering. The pass still evaluates the gangs whose run time is below MinSkippedRunTime, because they may
	// end before a quota hold is due. MinSkippedRunTime is half the run time of the last gang that failed.
	SkippedBy         uint64
	MinSkippedRunTime time.Duration
	TenantReason      TenantWait
}

// FindLine returns the index of a tenant's line, and whether it has one.
func (t *Tier) FindLine(tenant string) (int, bool) {
	return slices.BinarySearchFunc(t.TenantLines, tenant, func(l *TenantLine, name string) int { return cmp.Compare(l.Tenant.Name, name) })
}

func (c *ShapeClass) findSubqueue(tenant string) (int, bool) {
	return slices.BinarySearchFunc(c.Subqueues, tenant, func(s *Subqueue, name string) int { return cmp.Compare(s.Tenant.Name, name) })
}

// findOrAddClass returns the class of a shape, and adds one if the tier has none.
func (t *Tier) findOrAddClass(s *shape.Shape) *ShapeClass {
	at, _ := slices.BinarySearchFunc(t.ShapeClasses, s.Key, func(c *ShapeClass, key string) int { return cmp.Compare(c.Shape.Key, key) })
	for ; at < len(t.ShapeClasses) && t.ShapeClasses[at].Shape.Key == s.Key; at++ {
		if t.ShapeClasses[at].Shape == s {
			return t.ShapeClasses[at]
		}
	}
	t.ShapeClasses = slices.Insert(t.ShapeClasses, at, &ShapeClass{Shape: s, Tier: t})
	return t.ShapeClasses[at]
}

// requestedGPUs returns the GPUs that the gang adds to the totals of its line, class and subqueue.
func (p *Pending) requestedGPUs() int {
	if p.Suspended() {
		return 0
	}
	return p.Spec.GPUs
}

// Insert adds a gang to its line and its class.
func (t *Tier) Insert(pending *Pending) {
	at, found := t.FindLine(pending.Tenant.Name)
	if !found {
		t.TenantLines = slices.Insert(t.TenantLines, at, &TenantLine{Tenant: pending.Tenant})
	}
	t.TenantLines[at].Insert(pending.Seq, pending, pending.MinRunTime)
	t.TenantLines[at].Deadlines.insert(pending)
	t.TenantLines[at].RequestedGPUs += pending.requestedGPUs()

	c := t.findOrAddClass(pending.Shape)
	at, found = c.findSubqueue(pending.Tenant.Name)
	if !found {
		c.Subqueues = slices.Insert(c.Subqueues, at, &Subqueue{Class: c, Tenant: pending.Tenant})
	}
	pending.Subqueue = c.Subqueues[at]
	pending.Subqueue.Insert(pending.Seq, pending, pending.minBackfillRun(t.QuotaHolds.Config))
	c.Insert(pending.Seq, pending, pending.MinRunTime)
	c.RequestedGPUs += pending.requestedGPUs()
	pending.Subqueue.RequestedGPUs += pending.requestedGPUs()

	t.QueuedGangs++
	pending.InvalidateWaitReason()
}

// Remove undoes Insert.
func (t *Tier) Remove(pending *Pending) {
	at, _ := t.FindLine(pending.Tenant.Name)
	l := t.TenantLines[at]
	l.Deadlines.remove(pending)
	l.RequestedGPUs -= pending.requestedGPUs()
	l.Remove(pending.Seq)
	if len(l.All()) == 0 {
		t.TenantLines = slices.Delete(t.TenantLines, at, at+1)
	}

	pending.Wait.Stale = false
	subqueue := pending.Subqueue
	c := pending.Subqueue.Class
	pending.Subqueue = nil
	c.Remove(pending.Seq)
	c.RequestedGPUs -= pending.requestedGPUs()
	subqueue.RequestedGPUs -= pending.requestedGPUs()
	subqueue.Remove(pending.Seq)
	if len(subqueue.All()) == 0 {
		at, _ = c.findSubqueue(pending.Tenant.Name)
		c.Subqueues = slices.Delete(c.Subqueues, at, at+1)
	}
	if len(c.Subqueues) == 0 {
		t.ShapeClasses = slices.DeleteFunc(t.ShapeClasses, func(o *ShapeClass) bool { return o == c })
	}

	t.QueuedGangs--
}

// Outranks reports whether the tier may preempt a run by priority.
func (t *Tier) Outranks(r *Run) bool { return slices.Contains(t.Preempts, r.Tier.Name) }

// Tier returns the tier with the given name, or nil.
func (e *Engine) Tier(name string) *Tier {
	for _, t := range e.Tiers {
		if t.Name == name {
			return t
		}
	}
	return nil
}

// EnsureTier returns a gang's tier, or nil if that is unknown. If the gang was accepted under a tier that has since
// been removed, it recreates that tier at the lowest priority.
func (e *Engine) EnsureTier(g contract.Gang) *Tier {
	t := e.Tier(g.Spec.Tier)
	if t == nil && g.Accepted {
		t = &Tier{Tier: contract.Tier{Name: g.Spec.Tier}, Index: len(e.Tiers), QuotaHolds: &e.QuotaHolds}
		e.Tiers = append(e.Tiers, t)
	}
	return t
}

// LowerGroups yields the run groups of the tiers that t preempts.
func LowerGroups(t *Tier, tiers []*Tier) iter.Seq[*RunGroup] {
	return func(yield func(*RunGroup) bool) {
		for _, lower := range tiers {
			if !slices.Contains(t.Preempts, lower.Name) {
				continue
			}
			for _, g := range lower.groups {
				if !yield(g) {
					return
				}
			}
		}
	}
}

// Peak records the demand of the tiers above a tier. Their GPUs are counted whenever one of their gangs starts. The
// counts within one clock minute are merged into one Peak, which keeps the largest.
//
// admit.ContestedUntil uses the peaks to avoid restarting or growing a gang on GPUs that higher tiers would soon take back.
type Peak struct {
	At   time.Time `json:"at"`
	GPUs int       `json:"gpus"`
}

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

// Tier is a service class with its pending and running gangs.
type Tier struct {
	contract.Tier
	Rank  int // by priority, from 0
	Holds *quotaHolds

	// Every pending gang is in one Line and in one Class.
	Lines   []*Line  // by tenant name
	Classes []*Class // by shape key
	Queued  int

	Running int         // GPUs
	groups  []*RunGroup // by pool

	// Credit is the GPU time that the tier has been short of its min_share and has not yet spent, in GPU-seconds.
	Credit float64
	// BlockedFor is how long the tier has continuously had a blocked gang. It is negative during a slice that took
	// more than the flood limit allows the tier.
	BlockedFor time.Duration
	// Peaks holds the recent demand of the tiers that preempt this one, oldest first.
	Peaks []Peak
	// Leader is the tier's first blocked gang. Kept is a gang that has been the leader for so long that it stays first.
	Leader, Kept *Pending
}

// Line holds one tenant's pending gangs in a tier, by arrival.
type Line struct {
	Tenant *fairshare.Account
	queue.Queue[*Pending]
	Deadlines DeadlineIndex
	GPUs      int // requested by the gangs that are not suspended
	// Ordering identifies the ordering to which the cursor belongs.
	Ordering uint64
}

// Class holds the pending gangs of one shape in a tier.
type Class struct {
	Shape *shape.Shape
	Tier  *Tier
	queue.Queue[*Pending]
	Subqueues []*Subqueue // by tenant name
	GPUs      int         // requested by the gangs that are not suspended
	Wait      classWait
}

// Subqueue holds one tenant's gangs in a class, by arrival.
type Subqueue struct {
	Class  *Class
	Tenant *fairshare.Account
	queue.Queue[*Pending]
	GPUs int // requested by the gangs that are not suspended
	// Skipped is the ID of the last ordering that skipped these gangs. Gangs shorter than SkippedFrom are not
	// skipped, because they may still end before a reservation. SkippedFrom halves with each failed search.
	Skipped     uint64
	SkippedFrom time.Duration
	Wait        TenantWait
}

// FindLine returns the index of a tenant's line, and whether it has one.
func (t *Tier) FindLine(tenant string) (int, bool) {
	return slices.BinarySearchFunc(t.Lines, tenant, func(l *Line, name string) int { return cmp.Compare(l.Tenant.Name, name) })
}

func (c *Class) findSubqueue(tenant string) (int, bool) {
	return slices.BinarySearchFunc(c.Subqueues, tenant, func(s *Subqueue, name string) int { return cmp.Compare(s.Tenant.Name, name) })
}

// classOf finds or adds the class of a shape.
func (t *Tier) classOf(s *shape.Shape) *Class {
	at, _ := slices.BinarySearchFunc(t.Classes, s.Key, func(c *Class, key string) int { return cmp.Compare(c.Shape.Key, key) })
	for ; at < len(t.Classes) && t.Classes[at].Shape.Key == s.Key; at++ {
		if t.Classes[at].Shape == s {
			return t.Classes[at]
		}
	}
	t.Classes = slices.Insert(t.Classes, at, &Class{Shape: s, Tier: t})
	return t.Classes[at]
}

func (w *Pending) requested() int { return w.Spec.GPUs * btoi(!w.Suspended()) }

// Insert adds a gang to its line and its class.
func (t *Tier) Insert(w *Pending) {
	at, found := t.FindLine(w.Tenant.Name)
	if !found {
		t.Lines = slices.Insert(t.Lines, at, &Line{Tenant: w.Tenant})
	}
	t.Lines[at].Insert(w.Seq, w, w.Shortest)
	t.Lines[at].Deadlines.insert(w)
	t.Lines[at].GPUs += w.requested()

	c := t.classOf(w.Shape)
	at, found = c.findSubqueue(w.Tenant.Name)
	if !found {
		c.Subqueues = slices.Insert(c.Subqueues, at, &Subqueue{Class: c, Tenant: w.Tenant})
	}
	w.Subqueue = c.Subqueues[at]
	w.Subqueue.Insert(w.Seq, w, w.Shortest)
	c.Insert(w.Seq, w, w.Shortest)
	c.GPUs += w.requested()
	w.Subqueue.GPUs += w.requested()

	t.Queued++
	w.Flag()
}

// Remove undoes Insert.
func (t *Tier) Remove(w *Pending) {
	at, _ := t.FindLine(w.Tenant.Name)
	l := t.Lines[at]
	l.Deadlines.remove(w)
	l.GPUs -= w.requested()
	l.Remove(w.Seq)
	if len(l.All()) == 0 {
		t.Lines = slices.Delete(t.Lines, at, at+1)
	}

	w.Wait.Flagged = false
	s := w.Subqueue
	c := w.Subqueue.Class
	w.Subqueue = nil
	c.Remove(w.Seq)
	c.GPUs -= w.requested()
	s.GPUs -= w.requested()
	s.Remove(w.Seq)
	if len(s.All()) == 0 {
		at, _ = c.findSubqueue(w.Tenant.Name)
		c.Subqueues = slices.Delete(c.Subqueues, at, at+1)
	}
	if len(c.Subqueues) == 0 {
		t.Classes = slices.DeleteFunc(t.Classes, func(o *Class) bool { return o == c })
	}

	t.Queued--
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

// TierFor returns a gang's tier. For a gang that was accepted under a tier that has since
// been removed, it recreates that tier at the lowest priority.
func (e *Engine) TierFor(g contract.Gang) *Tier {
	t := e.Tier(g.Spec.Tier)
	if t == nil && g.Accepted {
		t = &Tier{Tier: contract.Tier{Name: g.Spec.Tier}, Rank: len(e.Tiers), Holds: &e.Holds}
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

// A restart or a growth takes time to pay off. Neither happens on GPUs that higher tiers have recently needed at
// shorter intervals than that, because their next gang would undo it.

// Peak is the most GPUs that the tiers above a tier held in one minute, after one of their gangs started.
type Peak struct {
	At   time.Time `json:"at"`
	GPUs int       `json:"gpus"`
}

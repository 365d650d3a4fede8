package state

import (
	"cmp"
	"container/heap"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/shape"
)

// RunTable holds the runs, and keeps the cluster and the calendar consistent with them.
type RunTable struct {
	cluster  *cluster.Cluster
	calendar *reservation.Calendar
	shapes   *shape.Table

	ByID     map[gang.ID]*Run // the newest attempt that holds GPUs
	Seats    map[contract.Seat]*Seat
	ByNode   map[*cluster.Node][]*Seat
	byTenant map[*fairshare.Account][]*Run
	ByEnd    endHeap
	Elastic  []*Run // the runs below their preferred size, sorted by start time
	// Preempted holds the runs that have ended in the current decision, if a preemption stopped this attempt or an earlier one.
	Preempted map[gang.ID]*Run
}

func newRunTable(c *cluster.Cluster, cal *reservation.Calendar, shapes *shape.Table) *RunTable {
	return &RunTable{
		cluster: c, calendar: cal, shapes: shapes,
		ByID: make(map[gang.ID]*Run), Seats: make(map[contract.Seat]*Seat), ByNode: make(map[*cluster.Node][]*Seat),
		Preempted: make(map[gang.ID]*Run), byTenant: make(map[*fairshare.Account][]*Run),
	}
}

// Attempt returns the run that an event refers to. event describes the event in the error.
func (t *RunTable) Attempt(id gang.ID, attempt int, event string) (*Run, error) {
	if r := t.ByID[id]; r != nil && r.Attempt == attempt {
		return r, nil
	}
	return nil, fmt.Errorf("note %s of gang %s, attempt %d: %w", event, id, attempt, ErrUnknown)
}

// Add indexes a run.
func (t *RunTable) Add(r *Run) {
	if newest := t.ByID[r.ID]; newest == nil || newest.Attempt < r.Attempt {
		t.ByID[r.ID] = r
	}
	heap.Push(&t.ByEnd, r)
	t.byTenant[r.Tenant] = append(t.byTenant[r.Tenant], r)
	if r.Size.GPUs() < r.Spec.GPUs {
		at, _ := slices.BinarySearchFunc(t.Elastic, r, func(a, b *Run) int {
			return cmp.Or(a.Began.Compare(b.Began), cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.Attempt, b.Attempt))
		})
		t.Elastic = slices.Insert(t.Elastic, at, r)
	}
	r.Tier.AddRun(r)
	t.shapes.Use(r.Shape)
}

func (t *RunTable) remove(r *Run) {
	if t.ByID[r.ID] == r {
		delete(t.ByID, r.ID)
	}
	heap.Remove(&t.ByEnd, r.heapIndex)
	at := slices.Index(t.byTenant[r.Tenant], r)
	t.byTenant[r.Tenant] = slices.Delete(t.byTenant[r.Tenant], at, at+1)
	if len(t.byTenant[r.Tenant]) == 0 {
		delete(t.byTenant, r.Tenant)
	}
	if r.Size.GPUs() < r.Spec.GPUs {
		t.Elastic = slices.DeleteFunc(t.Elastic, func(o *Run) bool { return o == r })
	}
	r.Tier.RemoveRun(r)
	t.shapes.Release(r.Shape)
	if r.Stop.Displaces() || r.Lost > 0 {
		t.Preempted[r.ID] = r
	}
}

// Occupy gives GPUs to a seat until an expected time. r may be nil.
func (t *RunTable) Occupy(seat contract.Seat, r *Run, h preemption.Holding, until time.Time) {
	s := &Seat{Run: r, Holding: h}
	gpus := h.GPUs.Count()
	t.Seats[seat] = s
	t.ByNode[h.Node] = append(t.ByNode[h.Node], s)
	t.cluster.AddNeed(h.Need, max(1, gpus))
	t.cluster.Allocate(h.Node, h.GPUs, h.Need)
	t.calendar.SetUntil(h.Node, h.GPUs, until)
	if r != nil {
		r.Seats[seat.Member] = s
		r.HeldSeats++
		r.Tenant.AddRunning(gpus)
		s.SetSurcharge(Surcharge(h.Node, gpus, h.Need))
		r.Tier.RunningGPUs += gpus
	}
}

// Release frees the GPUs of a seat, and reports whether the seat was known.
func (t *RunTable) Release(seat contract.Seat, now time.Time) bool {
	s := t.Seats[seat]
	if s == nil {
		return false
	}
	r := s.Run
	gpus := s.GPUs.Count()
	delete(t.Seats, seat)
	t.ByNode[s.Node] = slices.DeleteFunc(t.ByNode[s.Node], func(o *Seat) bool { return o == s })
	if len(t.ByNode[s.Node]) == 0 {
		delete(t.ByNode, s.Node)
	}
	t.cluster.Release(s.Node, s.GPUs, s.Need)
	t.cluster.RemoveNeed(s.Need, max(1, gpus))
	t.calendar.SetUntil(s.Node, s.GPUs, time.Time{})
	s.Node.MarkIdle(s.GPUs, now.UnixNano())
	if r == nil {
		return true
	}
	if r.Loading(now) && r.Stop != nil && r.Stop.Cause != "" {
		s.Node.SetWarm("", s.GPUs, 0) // the load was interrupted
	}
	for _, pending := range r.Overtook {
		pending.OvertakenByGPUs -= gpus
	}
	r.Tenant.AddBackfilled(-gpus * btoi(len(r.Overtook) > 0))
	r.Tenant.AddRunning(-gpus)
	s.SetSurcharge(0)
	r.Tier.RunningGPUs -= gpus
	r.Seats[seat.Member] = nil
	r.HeldSeats--
	if r.HeldSeats == 0 {
		t.remove(r)
	}
	return true
}

// SetEnd changes a run's expected end.
func (t *RunTable) SetEnd(r *Run, end time.Time) {
	r.End = end
	heap.Fix(&t.ByEnd, r.heapIndex)
	for _, s := range r.Seats {
		if s != nil {
			t.calendar.SetUntil(s.Node, s.GPUs, r.FreeAt())
		}
	}
}

// Reestimate moves a run's expected end into the future.
func (t *RunTable) Reestimate(r *Run, now time.Time) { t.SetEnd(r, r.ExtendEndPast(now)) }

// LastAttempt returns the last run of a requeued gang, or nil if that run has no effect on the next attempt.
func (t *RunTable) LastAttempt(id gang.ID) *Run { return cmp.Or(t.ByID[id], t.Preempted[id]) }

// Of yields the runs of a tenant or organization, in no order.
func (t *RunTable) Of(a *fairshare.Account) iter.Seq[*Run] {
	return func(yield func(*Run) bool) {
		tenants := a.Tenants()
		if tenants == nil {
			tenants = []*fairshare.Account{a}
		}
		for _, tenant := range tenants {
			for _, r := range t.byTenant[tenant] {
				if !yield(r) {
					return
				}
			}
		}
	}
}

// On yields the run of each seat on the given GPUs, in no order. It yields a run once for each such seat.
func (t *RunTable) On(holds []reservation.Hold) iter.Seq[*Run] {
	return func(yield func(*Run) bool) {
		for _, h := range holds {
			for _, s := range t.ByNode[h.Timeline.Node] {
				if s.Run != nil && s.GPUs&h.GPUs != 0 && !yield(s.Run) {
					return
				}
			}
		}
	}
}

// ClearPreempted empties Preempted. Call it after each decision.
func (t *RunTable) ClearPreempted() { clear(t.Preempted) }

// ByArrival lists the runs in the order of their gangs' arrival.
func (t *RunTable) ByArrival() []*Run {
	out := slices.Clone(t.ByEnd)
	slices.SortFunc(out, func(a, b *Run) int { return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.Attempt, b.Attempt)) })
	return out
}

// endHeap orders runs by their expected end.
type endHeap []*Run

func (h endHeap) Len() int { return len(h) }
func (h endHeap) Less(i, j int) bool {
	return cmp.Or(h[i].End.Compare(h[j].End), cmp.Compare(h[i].Seq, h[j].Seq)) < 0
}
func (h endHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapIndex = i
	h[j].heapIndex = j
}
func (h *endHeap) Push(x any) {
	r := x.(*Run)
	r.heapIndex = len(*h)
	*h = append(*h, r)
}
func (h *endHeap) Pop() any {
	last := len(*h) - 1
	r := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return r
}

// VacantHolding returns the node, GPUs and resources that a member would hold. It returns an error if the node is
// unknown, or if the seat or the GPUs are taken.
func (t *RunTable) VacantHolding(seat contract.Seat, m gang.Member, need gang.Need) (h preemption.Holding, err error) {
	h = preemption.Holding{Node: t.cluster.Node(m.Node), GPUs: cluster.MaskOf(m.GPUs), Need: need}
	switch {
	case t.Seats[seat] != nil:
		err = ErrPresent
	case h.Node == nil:
		err = fmt.Errorf("node %s: %w", m.Node, ErrUnknown)
	case h.Node.Used()&h.GPUs != 0:
		err = fmt.Errorf("GPUs %v of node %s are held by others", (h.Node.Used() & h.GPUs).Indexes(), m.Node)
	default:
		return h, nil
	}
	return h, fmt.Errorf("adopt member %d of gang %s, attempt %d: %w", seat.Member, seat.ID, seat.Attempt, err)
}

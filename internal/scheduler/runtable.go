package scheduler

import (
	"cmp"
	"container/heap"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// runTable holds the runs, and keeps the cluster and the calendar consistent with them.
type runTable struct {
	cluster  *cluster.Cluster
	calendar *reservation.Calendar
	shapes   *shapeTable

	byID     map[gang.ID]*run // the newest attempt that holds GPUs
	seats    map[Seat]*seat
	byNode   map[*cluster.Node][]*seat
	byTenant map[*fairshare.Account][]*run
	byEnd    endHeap
	elastic  []*run // those below their preferred size, by start
	// preempted holds the present and former victims that have ended in the current decision.
	preempted map[gang.ID]*run
}

func newRunTable(c *cluster.Cluster, cal *reservation.Calendar, shapes *shapeTable) *runTable {
	return &runTable{
		cluster: c, calendar: cal, shapes: shapes,
		byID: make(map[gang.ID]*run), seats: make(map[Seat]*seat), byNode: make(map[*cluster.Node][]*seat),
		preempted: make(map[gang.ID]*run), byTenant: make(map[*fairshare.Account][]*run),
	}
}

// attempt returns the run that an event is about.
func (t *runTable) attempt(id gang.ID, attempt int, event string) (*run, error) {
	if r := t.byID[id]; r != nil && r.attempt == attempt {
		return r, nil
	}
	return nil, fmt.Errorf("note %s of gang %s, attempt %d: %w", event, id, attempt, ErrUnknown)
}

// add indexes a run.
func (t *runTable) add(r *run) {
	if newest := t.byID[r.id]; newest == nil || newest.attempt < r.attempt {
		t.byID[r.id] = r
	}
	heap.Push(&t.byEnd, r)
	t.byTenant[r.tenant] = append(t.byTenant[r.tenant], r)
	if r.size.GPUs() < r.spec.GPUs {
		at, _ := slices.BinarySearchFunc(t.elastic, r, func(a, b *run) int {
			return cmp.Or(a.began.Compare(b.began), cmp.Compare(a.seq, b.seq), cmp.Compare(a.attempt, b.attempt))
		})
		t.elastic = slices.Insert(t.elastic, at, r)
	}
	r.tier.addRun(r)
	t.shapes.use(r.shape)
}

func (t *runTable) remove(r *run) {
	if t.byID[r.id] == r {
		delete(t.byID, r.id)
	}
	heap.Remove(&t.byEnd, r.heapIndex)
	at := slices.Index(t.byTenant[r.tenant], r)
	if t.byTenant[r.tenant] = slices.Delete(t.byTenant[r.tenant], at, at+1); len(t.byTenant[r.tenant]) == 0 {
		delete(t.byTenant, r.tenant)
	}
	if r.size.GPUs() < r.spec.GPUs {
		t.elastic = slices.DeleteFunc(t.elastic, func(o *run) bool { return o == r })
	}
	r.tier.removeRun(r)
	t.shapes.release(r.shape)
	if r.stop != nil && r.stop.For != "" || r.lost > 0 {
		t.preempted[r.id] = r
	}
}

// occupy gives GPUs to a seat until an expected time. r may be nil.
func (t *runTable) occupy(at Seat, r *run, h preemption.Holding, until time.Time) {
	s, gpus := &seat{run: r, Holding: h}, h.GPUs.Count()
	t.seats[at], t.byNode[h.Node] = s, append(t.byNode[h.Node], s)
	t.cluster.Expect(h.Need, max(1, gpus))
	t.cluster.Take(h.Node, h.GPUs, h.Need)
	t.calendar.SetUntil(h.Node, h.GPUs, until)
	if r != nil {
		r.seats[at.Member] = s
		r.held++
		r.tenant.AddRunning(gpus)
		s.setSurcharge(surcharge(h.Node, gpus, h.Need))
		r.tier.running += gpus
	}
}

// release frees the GPUs of a seat, and reports whether the seat was known.
func (t *runTable) release(at Seat, now time.Time) bool {
	s := t.seats[at]
	if s == nil {
		return false
	}
	r, gpus := s.run, s.GPUs.Count()
	delete(t.seats, at)
	if t.byNode[s.Node] = slices.DeleteFunc(t.byNode[s.Node], func(o *seat) bool { return o == s }); len(t.byNode[s.Node]) == 0 {
		delete(t.byNode, s.Node)
	}
	t.cluster.Release(s.Node, s.GPUs, s.Need)
	t.cluster.Dismiss(s.Need, max(1, gpus))
	t.calendar.SetUntil(s.Node, s.GPUs, time.Time{})
	s.Node.MarkIdle(s.GPUs, now.UnixNano())
	if r == nil {
		return true
	}
	if r.loading(now) && r.stop != nil && r.stop.Cause != "" {
		s.Node.Heat("", s.GPUs, 0) // the load was interrupted
	}
	for _, w := range r.overtook {
		w.passed -= gpus
	}
	r.tenant.AddBackfilled(-gpus * btoi(len(r.overtook) > 0))
	r.tenant.AddRunning(-gpus)
	s.setSurcharge(0)
	r.tier.running -= gpus
	r.seats[at.Member] = nil
	if r.held--; r.held == 0 {
		t.remove(r)
	}
	return true
}

// setEnd changes a run's expected end.
func (t *runTable) setEnd(r *run, end time.Time) {
	r.end = end
	heap.Fix(&t.byEnd, r.heapIndex)
	for _, s := range r.seats {
		if s != nil {
			t.calendar.SetUntil(s.Node, s.GPUs, r.freeAt())
		}
	}
}

func (t *runTable) reestimate(r *run, now time.Time) { t.setEnd(r, r.nextEnd(now)) }

// lastAttempt returns the run of a gang that is queued again, or nil if nothing of it matters to the next.
func (t *runTable) lastAttempt(id gang.ID) *run { return cmp.Or(t.byID[id], t.preempted[id]) }

// of yields the runs of a tenant or organization, in no order.
func (t *runTable) of(a *fairshare.Account) iter.Seq[*run] {
	return func(yield func(*run) bool) {
		tenants := a.Members()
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

// on yields the run of each seat on some GPUs, in no order.
func (t *runTable) on(holds []reservation.Hold) iter.Seq[*run] {
	return func(yield func(*run) bool) {
		for _, h := range holds {
			for _, s := range t.byNode[h.Timeline.Node] {
				if s.run != nil && s.GPUs&h.GPUs != 0 && !yield(s.run) {
					return
				}
			}
		}
	}
}

func (t *runTable) forgetPreempted() { clear(t.preempted) }

// byArrival lists the runs in the order of their gangs' arrival.
func (t *runTable) byArrival() []*run {
	out := slices.Clone(t.byEnd)
	slices.SortFunc(out, func(a, b *run) int { return cmp.Or(cmp.Compare(a.seq, b.seq), cmp.Compare(a.attempt, b.attempt)) })
	return out
}

// endHeap orders runs by their expected end.
type endHeap []*run

func (h endHeap) Len() int { return len(h) }
func (h endHeap) Less(i, j int) bool {
	return cmp.Or(h[i].end.Compare(h[j].end), cmp.Compare(h[i].seq, h[j].seq)) < 0
}
func (h endHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapIndex, h[j].heapIndex = i, j
}
func (h *endHeap) Push(x any) {
	r := x.(*run)
	r.heapIndex, *h = len(*h), append(*h, r)
}
func (h *endHeap) Pop() any {
	last := len(*h) - 1
	r := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return r
}

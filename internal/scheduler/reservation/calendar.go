// Package reservation predicts when GPUs become free and reserves them for blocked gangs, so that backfill cannot
// delay those gangs. Times are Unix nanoseconds.
//
// A hold is a set of GPUs on one node. A gap is a time in which a reserved GPU is free before or between its
// reservations. A closed reservation allows no backfill on its GPUs.
package reservation

import (
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// Never is later than any real time.
const Never = int64(math.MaxInt64)

// Calendar holds the expected use of each GPU: when its current holder ends, and which pending gangs have reserved
// it. Reservations last until the next Reset.
type Calendar struct {
	cluster *cluster.Cluster
	placer  *placement.Placer
	now     time.Time // the time of the last Reset
	// Buffers that searches reuse.
	scratch   []availability
	firsts    []int64
	lanes     []availability
	nodeTimes []nodeTime

	timelines         []*Timeline // indexed by Node.Index
	reservations      []*Reservation
	reservedTimelines []*Timeline
	resets            uint64
	// times[k-1][i] is when node i is expected to have k GPUs free together, or Never if it has fewer usable GPUs.
	// The entries of the timelines in stale must be recomputed.
	times [][]int64
	stale []*Timeline
	// withWindows lists the timelines of nodes that have windows.
	withWindows []*Timeline
	// gaps lists the timelines whose entry in times is temporarily set to a gap before their reservations (openGaps).
	gaps []*Timeline
}

// NewCalendar returns an empty calendar. Add each node with SetNode.
func NewCalendar(r *cluster.Cluster, p *placement.Placer) *Calendar {
	return &Calendar{cluster: r, placer: p}
}

// Timeline is the expected use of one node.
type Timeline struct {
	Node *cluster.Node
	// busyUntil is when each GPU's holder is expected to end, or 0 if the GPU is free. reservedUntil also includes
	// the reservations added so far. It is valid only if hasReservations is set.
	busyUntil, reservedUntil [cluster.MaxGPUsPerNode]int64
	hasReservations          bool
	reserved                 cluster.Mask // the GPUs that any reservation covers
	bookings                 []booking    // the reservations, in queue order
	lastStart                int64        // the latest From among the reservations
	dirty                    bool         // set while the timeline is in Calendar.stale
	// windows lists the upcoming windows and the active tenant windows, sorted by start time.
	windows []Window
	// scratch is the memory that busy returns its result in.
	scratch []Span
}

// Reservation holds GPUs for a pending gang from From to Until. A From of math.MinInt64 marks a closed reservation,
// which allows no backfill on its GPUs.
type Reservation struct {
	Owner gang.ID
	// Resizing is set while the owner still runs at its old size.
	Resizing    bool
	Need        gang.Need // CPU and memory of each member
	From, Until int64
	// Start is when the owner should start. It equals From, unless the GPUs are held from an earlier time. Idle
	// is how many of the GPUs were already free when they were reserved.
	Start int64
	Idle  int
	Holds []Hold
	index int // its index in Calendar.reservations
}

// Run returns the span in which the owner is expected to run.
func (r *Reservation) Run() Span { return Span{r.Start, r.Until} }

// Hold is the part of a reservation on one node.
type Hold struct {
	Timeline *Timeline
	GPUs     cluster.Mask
}

// booking is the part of a reservation on one timeline.
type booking struct {
	reservation *Reservation
	gpus        cluster.Mask
}

// SetNode adds a node, or records that it has changed.
func (cal *Calendar) SetNode(n *cluster.Node) {
	for len(cal.timelines) <= n.Index() {
		cal.timelines = append(cal.timelines, nil)
	}
	if cal.timelines[n.Index()] == nil {
		cal.timelines[n.Index()] = &Timeline{Node: n}
	}
	for len(cal.times) < len(n.GPUs) {
		cal.times = append(cal.times, nil)
	}
	for k := range cal.times {
		for len(cal.times[k]) < len(cal.timelines) {
			cal.times[k] = append(cal.times[k], Never)
		}
	}
	cal.invalidate(cal.timelines[n.Index()])
}

// RemoveNode removes a node's timeline.
func (cal *Calendar) RemoveNode(n *cluster.Node) {
	tl := cal.timelines[n.Index()]
	cal.withWindows = slices.DeleteFunc(cal.withWindows, func(o *Timeline) bool { return o == tl })
	cal.timelines[n.Index()] = nil
	for k := range cal.times {
		cal.times[k][n.Index()] = Never
	}
}

// invalidate marks a timeline's entries in times as stale.
func (cal *Calendar) invalidate(tl *Timeline) {
	if !tl.dirty {
		tl.dirty = true
		cal.stale = append(cal.stale, tl)
	}
}

// refresh recomputes the times of stale timelines.
func (cal *Calendar) refresh() {
	var free [cluster.MaxGPUsPerNode]int64
	for _, tl := range cal.stale {
		tl.dirty = false
		at := tl.Node.Index()
		if cal.timelines[at] != tl {
			continue // The timeline's node was removed.
		}
		n := 0
		if tl.Node.GoneAt.IsZero() {
			for m := tl.Node.Usable(); m != 0; m &= m - 1 {
				free[n] = tl.expected(m.First())
				n++
			}
			slices.Sort(free[:n])
		}
		for k := range cal.times {
			cal.times[k][at] = Never
			if k < n {
				cal.times[k][at] = free[k]
			}
		}
	}
	cal.stale = cal.stale[:0]
}

// Timeline returns the timeline of a node.
func (cal *Calendar) Timeline(n *cluster.Node) *Timeline { return cal.timelines[n.Index()] }

// SetUntil records when the holder of GPUs is expected to end. The zero time marks them free.
func (cal *Calendar) SetUntil(n *cluster.Node, gpus cluster.Mask, end time.Time) {
	at := int64(0)
	if !end.IsZero() {
		at = end.UnixNano()
	}
	tl := cal.Timeline(n)
	for m := gpus; m != 0; m &= m - 1 {
		i := m.First()
		tl.busyUntil[i] = at
		tl.reservedUntil[i] = max(tl.reservedUntil[i], at) // Within a decision, this time only grows.
	}
	cal.invalidate(tl)
}

// Reset drops all reservations.
func (cal *Calendar) Reset(now time.Time) {
	cal.now = now
	cal.resets++
	for _, tl := range cal.reservedTimelines {
		tl.hasReservations = false
		tl.reserved = 0
		tl.bookings = tl.bookings[:0]
		tl.lastStart = 0
		cal.invalidate(tl)
	}
	cal.reservations = cal.reservations[:0]
	cal.reservedTimelines = cal.reservedTimelines[:0]
}

// Add adds a reservation, which all later gangs in the queue order must respect.
func (cal *Calendar) Add(r *Reservation) {
	r.index = len(cal.reservations)
	cal.reservations = append(cal.reservations, r)
	for _, h := range r.Holds {
		if !h.Timeline.hasReservations {
			h.Timeline.reservedUntil = h.Timeline.busyUntil
			h.Timeline.hasReservations = true
			cal.reservedTimelines = append(cal.reservedTimelines, h.Timeline)
		}
		for m := h.GPUs; m != 0; m &= m - 1 {
			h.Timeline.reservedUntil[m.First()] = max(h.Timeline.reservedUntil[m.First()], r.Until)
		}
		h.Timeline.reserved |= h.GPUs
		h.Timeline.lastStart = max(h.Timeline.lastStart, r.From)
		h.Timeline.bookings = append(h.Timeline.bookings, booking{r, h.GPUs})
		cal.invalidate(h.Timeline)
	}
}

// expected returns when a GPU's holder and all its reservations are expected to end.
func (tl *Timeline) expected(gpu int) int64 {
	if tl.hasReservations {
		return tl.reservedUntil[gpu]
	}
	return tl.busyUntil[gpu]
}

// HoldsOf converts a placement to holds on the calendar's timelines.
func (cal *Calendar) HoldsOf(p gang.Placement) []Hold {
	out := make([]Hold, len(p))
	for i, m := range p {
		out[i] = Hold{cal.Timeline(cal.cluster.Node(m.Node)), cluster.MaskOf(m.GPUs)}
	}
	return out
}

// Conflict returns the first reservation that a gang would delay by holding a placement from now until end, or nil.
func (cal *Calendar) Conflict(need gang.Need, holds []Hold, end int64) *Reservation {
	var first *Reservation
	for _, h := range holds {
		if h.GPUs&h.Timeline.reserved == 0 {
			continue
		}
		for _, o := range h.Timeline.bookings {
			if o.gpus&h.GPUs != 0 && o.reservation.From < end && (first == nil || o.reservation.index < first.index) {
				first = o.reservation
			}
		}
	}
	if first != nil {
		return first
	}
	for _, h := range holds {
		if r := cal.resourceConflict(need, h.Timeline, end); r != nil {
			return r
		}
	}
	return nil
}

// resourceConflict returns a reservation that might lack CPU or memory on a tight node if another member ran there
// until end, or nil. Resources that current runs will release do not count, because other gangs may need them.
func (cal *Calendar) resourceConflict(need gang.Need, tl *Timeline, end int64) *Reservation {
	if tl.reserved == 0 || !tl.Node.Tight() || need == (gang.Need{}) {
		return nil
	}
	needs, last := reservedNeeds(tl, end)
	if last == nil || tl.Node.Accommodates(tl.Node.Remaining(cluster.Free).Minus(tl.Node.Cost(needs)), need) {
		return nil
	}
	return last
}

// reservedNeeds sums the CPU and memory of a node's reservations that begin before a time, and returns the last such
// reservation.
func reservedNeeds(tl *Timeline, before int64) (needs gang.Need, last *Reservation) {
	for _, o := range tl.bookings {
		r := o.reservation
		if r.From >= before || r.Need == (gang.Need{}) {
			continue
		}
		needs = needs.Plus(r.Need)
		last = r
	}
	return needs, last
}

// resourcesAt returns when a node is expected to have the CPU and memory for a member. That is immediately if enough
// remains beside all runs and reservations. Otherwise it is, conservatively, when all of them have ended.
func (cal *Calendar) resourcesAt(tl *Timeline, need gang.Need) int64 {
	if !tl.Node.Tight() || need == (gang.Need{}) {
		return math.MinInt64 // CPU and memory do not delay the start.
	}
	needs, _ := reservedNeeds(tl, Never)
	if tl.Node.Accommodates(tl.Node.Remaining(cluster.Free).Minus(tl.Node.Cost(needs)), need) {
		return math.MinInt64
	}
	at := int64(0)
	for m := tl.Node.Used() | tl.reserved; m != 0; m &= m - 1 {
		at = max(at, tl.expected(m.First()))
	}
	return at
}

// All lists the reservations of the current pass, in queue order.
func (cal *Calendar) All() []*Reservation { return cal.reservations }

// Extent returns an upper bound on node indexes, and the most GPUs of any node.
func (cal *Calendar) Extent() (nodes, gpus int) { return len(cal.timelines), len(cal.times) }

// Reserved returns the GPUs that any reservation covers.
func (tl *Timeline) Reserved() cluster.Mask { return tl.reserved }

// ReservedBefore returns the GPUs whose reservations begin before a time.
func (tl *Timeline) ReservedBefore(at int64) (gpus cluster.Mask) {
	if tl.lastStart < at {
		return tl.reserved
	}
	for _, o := range tl.bookings {
		if o.reservation.From < at {
			gpus |= o.gpus
		}
	}
	return gpus
}

// imminent is the time before a reservation's start during which no preemptor may take its GPUs, however short the
// preemptor's run.
const imminent = 15 * time.Minute

// Cutoff returns the time before which a preemptor must respect reservations. That is its expected end, and at least
// the imminent period from now.
func (cal *Calendar) Cutoff(end int64) int64 { return max(end, cal.now.UnixNano()+int64(imminent)) }

// BusyUntil returns when a GPU's current holder is expected to end, or 0 if it is free.
func (tl *Timeline) BusyUntil(gpu int) int64 { return tl.busyUntil[gpu] }

// Generation changes whenever the reservations are dropped.
func (cal *Calendar) Generation() uint64 { return cal.resets }

// HideReserved marks the GPUs that are reserved before end as allocated, so that searches do not use them. Call it
// within a cluster trial.
func (cal *Calendar) HideReserved(end int64) {
	cal.HideReservedWhere(func(r *Reservation) bool { return r.From < end })
}

// HideReservedWhere marks the GPUs of the matching reservations as allocated. Call it within a cluster trial.
func (cal *Calendar) HideReservedWhere(match func(*Reservation) bool) {
	for _, r := range cal.reservations {
		if !match(r) {
			continue
		}
		for _, h := range r.Holds {
			n := h.Timeline.Node
			need := gang.Need{}
			if n.Tight() {
				need = r.Need
			}
			if free := h.GPUs & n.Free(); free != 0 || need != (gang.Need{}) {
				cal.cluster.Allocate(n, free, need)
			}
		}
	}
}

// After adds a duration to a calendar time, saturating at Never.
func After(at int64, d time.Duration) int64 {
	if at > math.MaxInt64-int64(d) {
		return Never
	}
	return at + int64(d)
}

// gpus counts the reservation's GPUs.
func (r *Reservation) gpus() int {
	return r.count(func(h Hold) cluster.Mask { return h.GPUs })
}

// FreeGPUs counts the reservation's GPUs that are free now.
func (r *Reservation) FreeGPUs() int {
	return r.count(func(h Hold) cluster.Mask { return h.GPUs & h.Timeline.Node.Free() })
}

func (r *Reservation) count(of func(Hold) cluster.Mask) int {
	n := 0
	for _, h := range r.Holds {
		n += of(h).Count()
	}
	return n
}

// Overlaps reports whether the reservation and a placement have a GPU in common.
func (r *Reservation) Overlaps(p gang.Placement) bool {
	return slices.ContainsFunc(r.Holds, func(h Hold) bool {
		return slices.ContainsFunc(p, func(m gang.Member) bool {
			return m.Node == h.Timeline.Node.ID && cluster.MaskOf(m.GPUs)&h.GPUs != 0
		})
	})
}

// SharesGPUs reports whether two reservations have a GPU in common.
func (r *Reservation) SharesGPUs(o *Reservation) bool {
	return slices.ContainsFunc(r.Holds, func(h Hold) bool {
		return slices.ContainsFunc(o.Holds, func(other Hold) bool { return h.Timeline == other.Timeline && h.GPUs&other.GPUs != 0 })
	})
}

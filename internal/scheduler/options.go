package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// action is how a gang gets its GPUs.
type action int

const (
	startNow action = iota
	preempt
	wait
)

// source is the lanes that a search considers.
type source int

const (
	anywhere source = iota
	// onWarm lanes have the gang's model on their GPUs, and onParked lanes there or in host RAM.
	onWarm
	onParked
)

// restrict limits a size to the source. It reports false if such a search is pointless.
func (from source) restrict(nodes *cluster.Cluster, s *shape, z placement.Size) (placement.Size, bool) {
	if from == anywhere {
		return z, true
	}
	z.Warm, z.Parked = s.lane, from == onParked
	return z, s.loadMatters && (!z.Parked || s.parked(nodes, &z))
}

// option is one way for a gang to start.
type option struct {
	action action
	target *placement.Result
	holds  []reservation.Hold
	// delay is the time until the gang holds the GPUs.
	delay time.Duration
	// victims is set for a preemption, with what stopping them wastes in GPU-seconds.
	victims []*victim
	loss    float64
	// reservation is set for a wait.
	reservation *reservation.Reservation
	price       price
}

// chooser lists and prices the options of one gang in its turn.
type chooser struct {
	*pass
	pricing
	phase phase
	front bool
	// insists is set if the gang waits only when it can neither start nor preempt.
	insists bool
	sizes   []placement.Size
	lanes   laneClaim

	best *option
	// obstacle is the first reservation or window that ruled out a start. declined is set
	// if the gang could have started or preempted.
	obstacle obstacle
	declined bool
	// satisfied is set once an option meets its service levels without a significant wait.
	satisfied bool
	// unchanged is set if the gang keeps its last choice.
	unchanged bool
}

// choices returns the chooser for a turn. It is valid until the next turn.
func (p *pass) choices(w *pending, ph phase) *chooser {
	c := &p.chooser
	*c = chooser{pass: p, phase: ph, front: p.atFront(w.tier, w.shape), sizes: w.allowedSizes()}
	if len(c.sizes) == 0 && !w.Spec.Warmup { // it must free its quota
		c.sizes = w.sizes
	}
	if w == p.lender {
		c.front = p.e.cfg.Policy.reservations() > 0
	}
	if w.leadsOrganization() {
		c.front, c.insists = p.e.cfg.Policy.reservations() > 0, !p.e.now.Before(w.insistsAt())
	}
	c.lanes = newLaneClaim(p.e, w.tier, w.shape, c.access(w))
	if c.front {
		c.lanes.leading = w.leading
	}
	c.pricing = newPricing(p.e, w, &c.lanes)
	return c
}

// access returns the lanes that a gang may evict.
func (c *chooser) access(w *pending) access {
	switch {
	case w.Spec.Warmup:
		return warmupLanes
	case !w.shape.loadMatters, c.phase == byGuarantee, c.phase == byFlood:
		return allLanes
	case !c.front:
		return spareLanes
	case w.leading >= tuning.patience*w.shape.load:
		return allLanes
	}
	return unheldLanes
}

// choose returns the cheapest option, or nil. It tries warm lanes, parked ones and then any GPUs,
// and skips the searches that cannot improve on the best option so far.
func (c *chooser) choose() *option {
	w, e := c.gang, c.e
	if w.Spec.Warmup {
		c.offerWarmup()
		return c.best
	}
	if w.overQuota() {
		return c.chooseAtQuota()
	}
	mayStart, mayPreempt := c.front || c.phase == byGuarantee || e.cache.mayStart(w), c.mayPreempt()
	mayWait, warm := c.front && !e.cfg.Policy.NoBackfill, w.shape.loadMatters

	c.eachSize(mayStart, onWarm, c.offerStart)
	warm = warm && !c.satisfied
	if mayWait && warm && !c.insists && c.best == nil && c.keepWaiting() {
		return c.best
	}
	if c.front {
		w.pricedAt = e.now
	}
	late := e.calendar.Renew(w.reservation, c.sizes)
	if late != nil && warm && late.Start <= e.now.UnixNano() {
		late = nil // its GPUs are free, so it has nothing to wait for
	}
	c.eachSize(mayStart, onParked, c.offerStart)
	if mayWait && warm && !c.insists {
		c.offerWarmWait(late)
	}
	lightLoad := warm && mayPreempt && c.lightlyLoaded()
	c.eachSize(mayStart && lightLoad, anywhere, c.offerStart) // preempting would only pass the load on to the victim
	if mayPreempt && warm && !c.satisfied {
		c.eachSize(true, onWarm, c.offerPreemption)
		c.eachSize(true, onParked, c.offerPreemption)
	}
	c.eachSize(mayStart && !lightLoad, anywhere, c.offerStart)
	c.eachSize(mayPreempt && !c.satisfied, anywhere, c.offerPreemption)
	if mayWait && (c.best == nil || c.best.action == wait && c.best.delay > w.shape.load && late == nil) {
		c.offerColdWait(late)
	}
	if mayWait {
		c.borrow()
		c.review()
		c.awaitFaster()
	}
	return c.best
}

// keepWaiting keeps the gang's reservation if that was chosen within the current repricing
// period and still holds. A large cluster makes dozens of decisions in each period.
func (c *chooser) keepWaiting() bool {
	w, now := c.gang, c.e.now
	if w.reservation == nil || w.draining || !now.After(w.pricedAt) || !now.Before(w.repriceAt()) {
		return false
	}
	if c.drainsTooLong(w.reservation) {
		return false
	}
	if r := c.e.calendar.Keep(w.reservation, c.sizes); r != nil {
		c.best, c.unchanged = &option{action: wait, reservation: r}, true
	}
	return c.unchanged
}

func (w *pending) repriceAt() time.Time {
	return w.pricedAt.Truncate(tuning.reprice).Add(tuning.reprice)
}

// eachSize calls offer for the sizes that might beat the best option from a source.
func (c *chooser) eachSize(enabled bool, from source, offer func(placement.Size)) {
	for i := 0; enabled && i < len(c.sizes); i++ {
		z, possible := from.restrict(c.e.cluster, c.gang.shape, c.sizes[i])
		if possible && z.PerNode > 0 && z.Missing == "" && (c.best == nil || c.improves(c.floor(&z, 0))) {
			offer(z)
		}
	}
}

// improves reports whether a price beats the best option. A wait loses a tie.
func (c *chooser) improves(p price) bool {
	return p.below(c.best.price) || p == c.best.price && c.best.action == wait
}

// offer keeps an option if it is the cheapest so far.
func (c *chooser) offer(o *option) {
	w := c.gang
	o.price = c.priceOf(o)
	c.declined = c.declined || o.action != wait
	c.satisfied = c.satisfied || o.price.misses == 0 && (o.action != wait || o.delay+w.laneSetup(o.holds, c.e.now) <= tuning.briefWait)
	switch b := c.best; {
	case b == nil, o.price.misses < b.price.misses:
		c.best = o
	case b.action == startNow && o.action != startNow && (!w.shape.loadMatters || w.laneSetup(b.holds, c.e.now) == 0):
		// Only a service level justifies preempting or waiting instead of a start that needs no load.
	case c.improves(o.price):
		c.best = o
	}
}

// offerStart offers starts on free GPUs. Where the best placement evicts weights, it also
// looks for one that evicts less valuable ones.
func (c *chooser) offerStart(z placement.Size) {
	e := c.e
	if !e.shapes.fits(&z) {
		return
	}
	if z.Warm == "" && c.best != nil && c.paysForEvictions() && !c.improves(c.floor(&z, c.lanes.leastEvictionCost(&z))) {
		return
	}
	best := c.fit(z)
	if best == nil {
		return
	}
	offer := func(f *placement.Result) {
		c.offer(&option{action: startNow, target: f, holds: e.calendar.HoldsOf(f.Members)})
	}
	if !c.lanes.evicts(e.calendar.HoldsOf(best.Members)) {
		offer(c.besideVacantLanes(z, best))
		return
	}
	c.declined = true
	var found []*placement.Result
	c.lanes.reveal(&z, func() (done bool) {
		f := c.fit(z)
		if done = f != nil && c.asGood(f, best); done || f != nil && c.gang.shape.loadMatters {
			found = append(found, f)
		}
		return done
	})
	for _, f := range found {
		offer(f)
	}
}

// besideVacantLanes moves a placement that would close lanes without weights to other GPUs of its nodes, if it can.
// Such lanes are not worth fragmenting another node.
func (c *chooser) besideVacantLanes(z placement.Size, f *placement.Result) *placement.Result {
	nodes, closes := c.e.cluster, false
	mark := nodes.Mark()
	for _, h := range c.e.calendar.HoldsOf(f.Members) {
		n := h.Timeline.Node
		for _, s := range n.Loaded() {
			if !gang.KeepsWeights(s.Model) && n.Free().Has(s.GPUs) && s.Pool() != c.gang.shape.pool(&z) {
				closes = closes || s.GPUs&h.GPUs != 0
				nodes.Take(n, s.GPUs, gang.Need{})
			}
		}
	}
	var other *placement.Result
	if closes {
		other = c.fit(z)
	}
	nodes.Rollback(mark)
	sameNode := func(a, b gang.Member) bool { return a.Node == b.Node }
	if other == nil || !slices.EqualFunc(other.Members, f.Members, sameNode) || !c.asGood(other, f) || c.lanes.evicts(c.e.calendar.HoldsOf(other.Members)) {
		return f
	}
	return other
}

// asGood reports whether a placement is no wider than another, and ends no later.
func (c *chooser) asGood(f, than *placement.Result) bool {
	placer := c.e.placer
	return f.End <= than.End && placer.LevelOf(f.Members) >= placer.LevelOf(than.Members)
}

// fit places the gang on free GPUs where it delays no reservation and meets no window.
func (c *chooser) fit(z placement.Size) *placement.Result {
	e := c.e
	f := e.placer.Place(c.timing, z)
	if f == nil {
		return nil
	}
	in := e.obstacleTo(f)
	if in.code == "" {
		return f
	}
	c.obstacle = cmp.Or(c.obstacle, in)
	mark := e.cluster.Mark()
	e.fence(f.End)
	f = e.placer.Place(c.timing, z)
	if e.cluster.Rollback(mark); f == nil || e.obstacleTo(f).code != "" {
		return nil
	}
	return f
}

// fence hides, within a cluster trial, the GPUs that are reserved or in maintenance before a time.
func (e *Engine) fence(until int64) {
	e.calendar.Fence(until)
	e.calendar.FenceWindows(until)
}

func (e *Engine) obstacleTo(f *placement.Result) obstacle {
	holds := e.calendar.HoldsOf(f.Members)
	if r := e.calendar.Conflict(f.Size.Need, holds, f.End); r != nil {
		return obstacle{gang.CodeReservedOther, r.Owner}
	}
	if reservation.HitsWindow(holds, f.End) {
		return obstacle{code: gang.CodeMaintenance}
	}
	return obstacle{}
}

// offerWarmWait offers the earliest reservations on warm and on parked lanes. A late gang keeps the GPUs that it has.
func (c *chooser) offerWarmWait(late *reservation.Reservation) {
	e := c.e
	if late != nil {
		c.offerWait(late)
		return
	}
	if r := e.calendar.EarliestWarm(c.timing, c.sizes); r != nil && r.Start > e.now.UnixNano() {
		c.offerWait(r)
	}
	if !c.gang.shape.anyParked(e.cluster) {
		return
	}
	if r := e.calendar.EarliestParked(c.timing, c.sizes); r != nil && r.Start > e.now.UnixNano() && c.lanes.allows(r) {
		c.offerWait(r)
	}
}

// offerColdWait offers the earliest reservation on any GPUs that the gang may take.
func (c *chooser) offerColdWait(late *reservation.Reservation) {
	w, e := c.gang, c.e
	if late != nil {
		c.offerWait(late)
	} else if !w.shape.loadMatters {
		if r := e.calendar.Earliest(c.timing, c.sizes, w.reservation); r != nil {
			c.offerWait(r)
		}
	} else if r := e.calendar.Earliest(c.timing, c.sizes, nil); r != nil && r.Start > e.now.UnixNano() && c.lanes.allows(r) {
		c.offerWait(r)
	}
}

func (c *chooser) offerWait(r *reservation.Reservation) {
	first, now := r.Holds[0], c.e.now
	at := slices.IndexFunc(c.sizes, func(z placement.Size) bool { return z.Footprint() == len(r.Holds)*first.GPUs.Count() })
	c.offer(&option{
		action: wait, target: &placement.Result{Size: c.sizes[at], GPU: first.Timeline.Node.Model}, holds: r.Holds,
		delay: startOf(r, now).Sub(now), reservation: r,
	})
}

// offerWarmup offers a start on free GPUs outside the gang's own lanes. A warm-up only opens
// a lane: it neither preempts nor reserves.
func (c *chooser) offerWarmup() {
	e, key := c.e, searchKey{class: c.gang.subqueue.class}
	if c.searched[key] || len(c.sizes) == 0 || !e.shapes.fitsFree(c.sizes) {
		return
	}
	c.searched[key] = true
	var f *placement.Result
	c.lanes.reveal(&c.sizes[0], func() bool {
		f = c.fit(c.sizes[0])
		return f != nil
	})
	if f != nil {
		c.best = &option{action: startNow, target: f}
	}
}

// reason returns why a front gang waits, if its class's reason does not apply.
func (c *chooser) reason() obstacle {
	e := c.e
	switch {
	case c.unchanged:
		return c.gang.wait.obstacle
	case c.obstacle.code != "" && (!c.declined || c.obstacle.code == gang.CodeReservedOther && c.gang.shape.loadMatters && c.blockedOnWarm()):
		return c.obstacle
	case c.gang.shape.loadMatters && (c.declined || e.shapes.fitsFree(c.sizes)):
		return obstacle{code: gang.CodeWarmLane}
	}
	return obstacle{}
}

// blockedOnWarm reports whether enough warm lanes are free, so that only reservations keep
// the gang from them.
func (c *chooser) blockedOnWarm() bool { return c.e.shapes.fitsWarm(c.gang.shape) }

// lightlyLoaded reports whether no gang competes for GPUs, and many are free.
func (c *chooser) lightlyLoaded() bool {
	return c.wastePrice == 0 && float64(c.e.cluster.GPUs(cluster.Free)) >= tuning.lightLoad*float64(c.e.capacity())
}

package scheduler

import (
	"cmp"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/warmpool"
)

// maxPatience is in load times.
const maxPatience = 10

// patience bounds how long a gang at the front of its tier waits for warm lanes: its
// estimated run time, but at least one load time and at most maxPatience of them.
func (w *waiter) patience() time.Duration {
	return min(max(estimateOf(w.Spec), w.shape.load), maxPatience*w.shape.load)
}

// frontSince is when the gang's patience began.
func (w *waiter) frontSince() time.Time { return w.deadline.Add(-w.patience()) }

// considerPooled is the turn of a gang whose load matters. In order of preference it
// starts on warm lanes, preempts on warm lanes, waits for them, or loads.
func (e *Engine) considerPooled(w *waiter, sizes []placement.Size) verdict {
	if w.phase == byShare && e.defersToHigherTiers(w.tier) {
		e.skipFrom(w.shape, 0)
		e.waits(w, forRoom)
		return blocked
	}
	front := w.tier.reserved < e.maxReserved() || w.phase != byShare
	if front {
		w.shape.longRound = 0 // it may evict more than the gangs of its shape before it
	}
	f, why := e.findWarm(w, sizes)
	if f != nil {
		return e.launch(w, e.sidestep(w, f))
	}
	if !e.roomToLoad(w, sizes) && !e.declinesRoom(w) && e.preemptWarm(w, sizes) {
		return e.waits(w, gang.CodeVictims)
	}
	if front {
		return e.waitOrLoad(w, sizes)
	}
	v, coldWhy := e.load(w, sizes, warmpool.SpareLanes)
	if v != blocked {
		return v
	}
	// Shorter gangs of its shape get a turn only if they might backfill.
	limit := time.Duration(0)
	if why.code != "" || coldWhy.code != "" || len(sizes) < len(w.shape.sizes) {
		limit = min(w.shortest, e.tooLongFrom(w.class))
	}
	e.skipFrom(w.shape, limit)
	e.waits(w, forRoom)
	return blocked
}

// waitOrLoad decides for a gang that is entitled to a reservation and has no warm lanes now.
func (e *Engine) waitOrLoad(w *waiter, sizes []placement.Size) verdict {
	if w.deadline.IsZero() {
		w.deadline = e.now.Add(w.patience())
	}
	// A lasting shortage is not noise, so other pools' headroom must yield to fair share.
	underserved := e.pools.ShortFor(w.shape.pool(&sizes[0]), w.tier.rank, sizes[0].Members) >= maxPatience*w.shape.load
	if underserved || !e.now.Before(w.deadline) || w.phase != byShare {
		if v, _ := e.load(w, sizes, warmpool.SpareLanes); v != blocked {
			return v
		}
		return e.considerAnywhere(w, sizes)
	}
	warm := e.calendar.EarliestWarm(w.timing(e.now), sizes)
	soon := warm != nil && warm.Start < e.now.Add(w.shape.load).UnixNano()
	overdue := !e.now.Before(w.frontSince().Add(w.shape.load))
	if !soon || overdue || e.growsPool(w, &sizes[0], warm) {
		if v, _ := e.load(w, sizes, warmpool.SpareLanes); v != blocked {
			return v
		}
	}
	if warm == nil || !soon && warm.Start > w.deadline.UnixNano() {
		v, why := e.load(w, sizes, warmpool.WantedLanes)
		if v != blocked {
			return v
		}
		if e.stuckNow(w.shape) {
			e.waits(w, forRoom)
			return stuck
		}
		if warm == nil && len(e.runs) == 0 { // no lane will be freed, so min_warm must yield
			return e.considerAnywhere(w, sizes)
		}
		return e.block(w, sizes, why)
	}
	if soon && !overdue {
		w.warmDue = e.round
	}
	warm.Owner, warm.Need = w.ID, w.Spec.MemberNeed
	w.claim = warm
	e.reserve(w, warm)
	e.waits(w, forRoom) // which is warm_lane if it fits on free GPUs
	if e.horizon(w.tier, w.shape, &sizes[0], warmpool.WantedLanes).Preempts {
		e.waits(w, gang.CodeWarmLane)
	}
	return blocked
}

// growsPool reports whether a gang should load although warm lanes are due soon. An extra
// lane also serves later gangs, so without contention it is worth half a load of delay.
func (e *Engine) growsPool(w *waiter, z *placement.Size, warm *reservation.Reservation) bool {
	return e.pools.Short(w.shape.pool(z), w.tier.rank) || e.uncontended && warm.Start > e.now.Add(w.shape.load/2).UnixNano()
}

// findWarm places a gang on free lanes that have its model loaded.
func (e *Engine) findWarm(w *waiter, sizes []placement.Size) (*placement.Result, obstacle) {
	warm, why := e.promising(w, sizes, true, warmpool.SpareLanes)
	for i := range warm {
		warm[i].Warm = w.shape.lane
	}
	f, found := e.fit(w, warm)
	return f, cmp.Or(found, why)
}

// promising copies the sizes that the supply does not rule out for a warm or a cold start.
func (e *Engine) promising(w *waiter, sizes []placement.Size, warm bool, reach warmpool.Reach) (left []placement.Size, why obstacle) {
	now := e.now.UnixNano()
	for i := range sizes {
		if !e.placer.HasNodes(&sizes[i].Request) {
			continue
		}
		h := e.horizon(w.tier, w.shape, &sizes[i], reach)
		latest, takes := h.Cold, w.shape.load+w.shortest
		if warm {
			latest, takes = h.Warm, w.shortest
		}
		if latest >= reservation.After(now, takes) {
			left = append(left, sizes[i])
		} else if latest > now {
			why.code = gang.CodeReservedOther
		}
	}
	return left, why
}

// pooledCode is the wait code of a class whose load matters, or of one gang in it.
func (e *Engine) pooledCode(c *class, id gang.ID) gang.Code {
	code := e.shapeCode(c.shape)
	if code == gang.CodeWarmLane && e.blocker(c, id) != "" {
		return gang.CodeReservedOther
	}
	return code
}

// blocker returns the first gang ahead whose reservation keeps a gang of a pooled class
// from enough free warm lanes, or from enough free GPUs. It is empty if there is none.
func (e *Engine) blocker(c *class, id gang.ID) gang.ID {
	z := &c.shape.sizes[0]
	hasLanes, left := e.hasFreeLanes(c.shape.pool(z), z.Members), e.freeGPUs()
	for _, r := range e.calendar.All() {
		if r.Free() == 0 && r.Owner != id {
			continue
		}
		if o := e.ownerOf(r); r.Owner == id || o != nil && o.plan == nil && o.phase == byShare && o.tier.rank > c.tier.rank {
			break
		}
		for _, h := range r.Holds {
			n := h.Timeline.Node
			gpus := (h.Timeline.FirstBooked(r) & n.Free()).Count()
			if left -= gpus; gpus > 0 && (left < z.GPUs() || hasLanes && n.HasWarm(c.shape.lane, z.PerNode)) {
				return r.Owner
			}
		}
	}
	return ""
}

// hasFreeLanes is false if a pool certainly lacks free lanes on so many nodes.
func (e *Engine) hasFreeLanes(pool cluster.Pool, nodes int) bool {
	for range e.cluster.PoolNodes(pool, cluster.Free) {
		if nodes--; nodes <= 0 {
			break
		}
	}
	return nodes <= 0
}

func (e *Engine) claimant(w *waiter, sizes []placement.Size, reach warmpool.Reach) warmpool.Claimant {
	c := warmpool.Claimant{Pool: w.shape.pool(&sizes[0]), Rank: w.tier.rank, Reach: reach, IdleSince: e.idleCutoff(w.tier, w.shape)}
	for i := range sizes {
		c.GPUs = max(c.GPUs, sizes[i].GPUs())
	}
	return c
}

// load starts a gang cold, or preempts for a cold start, evicting only weights within reach.
func (e *Engine) load(w *waiter, sizes []placement.Size, reach warmpool.Reach) (verdict, obstacle) {
	var f *placement.Result
	cold, why := e.promising(w, sizes, false, reach)
	try := func() bool {
		var found obstacle
		if f, found = e.fit(w, cold); f != nil {
			f = e.sidestep(w, f)
		}
		why = cmp.Or(found, why)
		return f != nil
	}
	if len(cold) > 0 && e.pools.Offer(e.claimant(w, sizes, reach), try) {
		return e.launch(w, f), why
	}
	if !e.declinesRoom(w) && e.preemptCold(w, sizes, e.claimant(w, sizes, reach)) {
		return e.waits(w, gang.CodeVictims), why
	}
	return blocked, why
}

// evictLeast returns the placement that evicts the least valuable weights, among those
// that are no wider than f and end no later.
func (e *Engine) evictLeast(w *waiter, f *placement.Result) *placement.Result {
	if !e.keepsWarm() || f.Warm && w.shape.load > 0 {
		return f
	}
	sizes := []placement.Size{f.Size}
	e.pools.Offer(e.claimant(w, sizes, warmpool.WantedLanes), func() bool {
		other, _ := e.fit(w, sizes)
		if other == nil || other.End > f.End || e.placer.LevelOf(other.Members) < e.placer.LevelOf(f.Members) {
			return false
		}
		f = other
		return true
	})
	return f
}

// warmWakeups calls wake with the times at which a reserved gang may stop waiting for warm lanes.
func (e *Engine) warmWakeups(wake func(time.Time)) {
	e.idleWakeups(wake)
	for _, r := range e.calendar.All() {
		if w := e.ownerOf(r); w != nil && w.shape.pooled && w.deadline.After(e.now) {
			wake(w.deadline)
			wake(w.frontSince().Add(w.shape.load))
			wake(e.pools.NextSample())
		}
	}
}

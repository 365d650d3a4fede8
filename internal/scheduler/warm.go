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

// considerPooled is the turn of a gang whose load matters. In order of preference it
// starts on warm lanes, preempts on warm lanes, waits for them, or loads.
func (e *Engine) considerPooled(w *waiter, sizes []placement.Size) verdict {
	front := w.tier.reserved < e.maxReserved() || w.phase != byShare
	if front {
		w.shape.longRound = 0 // it may evict more than the gangs of its shape before it
	}
	f, why := e.findWarm(w, sizes)
	if f != nil {
		return e.launch(w, e.sidestep(w, f))
	}
	if e.preemptWarm(w, sizes) {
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
	if !soon || e.pools.Short(w.shape.pool(&sizes[0]), w.tier.rank) {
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
	warm.Owner, warm.Need = w.ID, w.Spec.MemberNeed
	w.claim = warm
	e.reserve(w, warm)
	e.waits(w, forRoom) // which is warm_lane if it fits on free GPUs
	if e.horizon(w.tier, w.shape, &sizes[0], warmpool.WantedLanes).Preempts {
		e.waits(w, gang.CodeWarmLane)
	}
	return blocked
}

// findWarm places a gang on free lanes that have its model loaded.
func (e *Engine) findWarm(w *waiter, sizes []placement.Size) (*placement.Result, obstacle) {
	warm, why := e.promising(w, sizes, true, warmpool.SpareLanes)
	for i := range warm {
		warm[i].Warm = w.shape.model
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

// pooledCode is the wait code of a shape whose load matters. If it has enough free warm
// lanes, it waits for the reservation that covers them.
func (e *Engine) pooledCode(s *shape) gang.Code {
	code, z := e.shapeCode(s), &s.sizes[0]
	if code == gang.CodeWarmLane && len(e.calendar.All()) > 0 && e.hasFreeLanes(s.pool(z), z.Members) {
		return gang.CodeReservedOther
	}
	return code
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

func (w *waiter) claimant(sizes []placement.Size, reach warmpool.Reach) warmpool.Claimant {
	c := warmpool.Claimant{Pool: w.shape.pool(&sizes[0]), Rank: w.tier.rank, Reach: reach}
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
	if len(cold) > 0 && e.pools.Offer(w.claimant(sizes, reach), try) {
		return e.launch(w, f), why
	}
	if e.preemptCold(w, sizes, w.claimant(sizes, reach)) {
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
	e.pools.Offer(w.claimant(sizes, warmpool.WantedLanes), func() bool {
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
	for _, r := range e.calendar.All() {
		if w := e.ownerOf(r); w != nil && w.shape.pooled && w.deadline.After(e.now) {
			wake(w.deadline)
			wake(e.pools.NextSample())
		}
	}
}

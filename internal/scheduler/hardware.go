package scheduler

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// usableModels lists the GPU models on which the idle cluster, as it is now, could run a shape.
func usableModels(e *Engine, s *shape) (models []string) {
	for _, model := range e.placer.ModelsFor(s.sizes[0].Request) {
		if slices.ContainsFunc(s.sizes, func(z placement.Size) bool { z.GPU = model; return e.placer.CouldRun(z.Request) }) {
			models = append(models, model)
		}
	}
	return models
}

// front counts a tier's blocked gangs by the GPU models that they can use. The first few of each
// model may reserve, and pay to evict weights. The others only backfill.
type front struct {
	blocked int
	byModel map[string]int // only in a cluster with several models
	// extra counts the front gangs that are omitted, because their reservations gain no share.
	extra int
}

// frontOpen reports whether a tier's next gang is at the front, whatever GPUs it needs.
func (p *pass) frontOpen(t *tier) bool {
	return p.fronts[t.rank].blocked < p.e.cfg.Policy.reservations()
}

func (p *pass) atFront(t *tier, s *shape) bool {
	return p.amongFirst(p.e.cfg.Policy.reservations(), t, s)
}

// amongFirst reports whether fewer than n of a tier's gangs are blocked so far on some GPU model that a shape can use.
func (p *pass) amongFirst(n int, t *tier, s *shape) bool {
	f := &p.fronts[t.rank]
	return f.blocked < n || f.byModel != nil && slices.ContainsFunc(p.e.cache.usableModels(s), func(model string) bool { return f.byModel[model] < n })
}

func (p *pass) countBlocked(w *pending) {
	f := &p.fronts[w.tier.rank]
	if f.blocked++; len(p.e.cluster.Models()) < 2 || p.e.cfg.Policy.Head {
		return
	}
	if f.byModel == nil {
		f.byModel = make(map[string]int)
	}
	for _, model := range p.e.cache.usableModels(w.shape) {
		f.byModel[model]++
	}
}

// leaveWanted moves a start to another GPU model if pending gangs need the first and cannot use the other.
func (c *chooser) leaveWanted(f *placement.Result) *placement.Result {
	e := c.e
	if len(e.cluster.Models()) < 2 || e.cfg.Policy.Arrival {
		return f
	}
	shortage := func(model, instead string) int {
		gpus := f.Size.GPUs() - e.cluster.Root().GPUs(cluster.Free, model)
		for _, t := range e.tiers {
			for _, class := range t.classes {
				models := e.cache.usableModels(class.shape)
				gpus += class.gpus * btoi(slices.Contains(models, model) && !slices.Contains(models, instead))
			}
		}
		return max(0, gpus)
	}
	limit := reservation.After(f.End, time.Duration((tuning.muchFaster-1)*float64(f.End-e.now.UnixNano())))
	for _, model := range e.cache.usableModels(c.gang.shape) {
		if model == f.GPU || shortage(model, f.GPU) >= shortage(f.GPU, model) {
			continue
		}
		z, mark := f.Size, e.cluster.Mark()
		z.GPU = model
		c.lanes.hideForbidden(&z)
		other := c.fit(z)
		if e.cluster.Rollback(mark); other != nil && other.End <= limit {
			other.Size.GPU = f.Size.GPU
			f = other
		}
	}
	return f
}

// awaitFaster replaces a start with a wait for much faster GPUs. Their release is only an estimate,
// so the gang's whole wait is limited to a small part of the time that it saves.
func (c *chooser) awaitFaster() {
	w, e, start := c.gang, c.e, c.best
	if start == nil || start.action != startNow || len(w.shape.speed) == 0 || e.cfg.Policy.Arrival || !w.firstStepBy().IsZero() {
		return
	}
	for _, model := range e.cache.usableModels(w.shape) {
		z := start.target.Size
		z.GPU, z.Warm, z.Parked = model, "", false
		saved := c.timing.RunTime(z, start.target.GPU) - c.timing.RunTime(z, model)
		if saved <= tuning.maxWait || w.shape.speedOn(model) < tuning.muchFaster*w.shape.speedOn(start.target.GPU) {
			continue
		}
		r := e.calendar.Earliest(c.timing, []placement.Size{z}, w.reservation)
		if r != nil && r.Start > e.now.UnixNano() && startOf(r, e.now).Sub(w.Submitted) <= saved/tuning.savedPerWait {
			c.best, c.declined, c.obstacle = &option{action: wait, reservation: r}, false, obstacle{code: gang.CodeGPUModel}
			return
		}
	}
}

package coordinator

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// warmupBackoff is the pause after a warm-up gang has failed or was cancelled.
const warmupBackoff = time.Minute

// finishWarmup ends a warm-up gang whose lanes are ready, without sending them a run.
func (c *Core) finishWarmup(g *entry) {
	if !c.move(g, gang.Running) {
		return
	}
	g.rec.Times.Started, g.runBegan = gang.Millis(c.now), c.now
	for _, l := range g.lanes {
		c.lanes.reach(l, partDone)
	}
	c.finish(g)
}

// Warmth counts the lanes of a model.
type Warmth struct {
	// Ready lanes have loaded the model. Pending lanes are opening, or their warm-up gang is queued.
	Ready, Pending int
	// Failure describes a warm-up gang that ended without success within the last minute.
	Failure string
}

// Warmth returns the state of a model's reusable lanes.
func (v View) Warmth(model string) (w Warmth) {
	for _, l := range v.core.lanes.all() {
		switch {
		case l.rec.Model != model || l.rec.Reuse == gang.ReuseNever:
		case l.rec.State == gang.LaneOpening:
			w.Pending++
		case l.rec.State == gang.LaneIdle || l.rec.State == gang.LaneBusy:
			w.Ready++
		}
	}
	for _, g := range v.core.gangs.all() {
		if !g.spec.Warmup || g.spec.Model != model {
			continue
		}
		switch g.rec.State {
		case gang.Launching, gang.Running, gang.Finishing, gang.Succeeded: // counted by its lane
		case gang.Failed, gang.Cancelled:
			if v.core.now.Sub(time.UnixMilli(g.rec.Times.Ended)) < warmupBackoff {
				w.Failure = "gang " + string(g.rec.ID) + ": " + g.rec.Why
			}
		default:
			w.Pending++
		}
	}
	return w
}

// QueuedWarmups lists a model's warm-up gangs that have no lane.
func (v View) QueuedWarmups(model string) (ids []gang.ID) {
	for _, g := range v.core.gangs.all() {
		if g.rec.State == gang.Queued && g.spec.Warmup && g.spec.Model == model {
			ids = append(ids, g.rec.ID)
		}
	}
	return ids
}

// MinWarm is a model's configured minimum, and the warm-up gang that opens one of its lanes.
type MinWarm struct {
	Lanes int
	Spec  gang.Spec
}

// MinWarm returns the models that have min_warm, by name. The configuration names no template or
// lane width, so they are those of the model's newest successful gang; a model without one is omitted.
func (v View) MinWarm() map[string]MinWarm {
	c, out := v.core, make(map[string]MinWarm)
	for _, g := range slices.Backward(c.retention.ended) {
		if g.rec.State != gang.Succeeded || g.mute || g.spec.Warmup || !g.spec.SharesLanes() {
			continue
		}
		if m := c.model(g.spec.Model); m.MinWarm > 0 && out[m.Name].Lanes == 0 && v.KeepsLanes() {
			out[m.Name] = MinWarm{m.MinWarm, g.spec.WarmupSpec()}
		}
	}
	return out
}

// KeepsLanes reports whether lanes outlive their gangs.
func (v View) KeepsLanes() bool { return v.core.cfg.LaneIdle > 0 }

package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// Explainer says why gangs wait. What many of them share it finds out once, so
// that to explain the whole queue costs little more than to walk over it. It
// holds until the engine's next event.
type Explainer struct {
	engine *Engine
	now    time.Time
	shapes map[*shape]string
	// windows are the ones that the gangs of a shape would run into first.
	windows map[*shape]*Window
}

// Explainer makes one for the queue as it stands, at a time since the engine's
// last event, which may be long ago: nothing happens where nothing is decided.
func (e *Engine) Explainer(now time.Time) *Explainer {
	return &Explainer{engine: e, now: now, shapes: make(map[*shape]string), windows: make(map[*shape]*Window)}
}

// Explain is Reason with the reason rendered as text.
func (x *Explainer) Explain(id gang.ID) (code gang.Code, reason string, position int, waits bool) {
	r, position, waits := x.Reason(id)
	return r.Code, r.String(), position, waits
}

// Waits reports whether a gang waits.
func (e *Engine) Waits(id gang.ID) bool { return e.waiting[id] != nil }

// Reasons says in sentences why gangs wait, in their order; one that does not
// wait has none.
func (e *Engine) Reasons(ids []gang.ID) []string {
	x := e.Explainer(e.now)
	out := make([]string, len(ids))
	for i, id := range ids {
		if w := e.waiting[id]; w != nil {
			out[i] = x.reason(w).String()
		}
	}
	return out
}

// unprotected is when the first of the runs that gangs of a tier may stop is protected
// no more; the zero time where none is. Future starts do not reckon with that.
func (e *Engine) unprotected(t *tier) time.Time {
	var first time.Time
	for _, o := range e.tiers {
		if !slices.Contains(t.Preempts, o.Name) {
			continue
		}
		at := slices.IndexFunc(o.protected, func(r *run) bool { return !r.owed && !r.spec.Pinned && r.stop == nil })
		if at < 0 {
			continue
		}
		if until := o.protected[at].protectedUntil(); first.IsZero() || until.Before(first) {
			first = until
		}
	}
	return first
}

// Reason returns why a gang is pending and its queue position, from 1. It reports
// false for a gang that is not pending.
func (x *Explainer) Reason(id gang.ID) (reason gang.WaitReason, position int, waits bool) {
	w := x.engine.waiting[id]
	if w == nil {
		return gang.WaitReason{}, 0, false
	}
	x.engine.inOrder()
	return x.reason(w), w.place, true
}

func (x *Explainer) reason(w *waiter) gang.WaitReason {
	e := x.engine
	r := gang.WaitReason{Code: w.told(), Detail: x.detail(w)}
	switch r.Code {
	case gang.CodeHeld, gang.CodeBackoff, gang.CodeQuota:
		return r
	case gang.CodeVictims:
		for _, v := range w.plan.victims {
			r.Victims = append(r.Victims, v.id)
		}
		return r
	case gang.CodeReservedOther:
		r.BlockedBy = w.ahead
		if w.shape.pooled {
			r.BlockedBy = cmp.Or(e.blocker(w.class, w.ID), w.ahead)
		}
	case gang.CodeWarmLane:
		r.Model, r.SavesMillis = w.shape.model, w.shape.load.Milliseconds()
	}
	if w.claims == e.decided && !w.start.IsZero() {
		r.StartsInMillis = max(1, w.start.Sub(x.now).Milliseconds())
		if at := e.unprotected(w.tier); at.After(x.now) && at.Before(w.start) {
			r.PreemptsInMillis = at.Sub(x.now).Milliseconds()
		}
	}
	return r
}

// detail describes a gang's wait code. It must not name another gang or tenant.
func (x *Explainer) detail(w *waiter) string {
	e := x.engine
	switch w.told() {
	case gang.CodeHeld:
		return "held by its user"
	case gang.CodeBackoff:
		return fmt.Sprintf("backing off for %s", x.until(w.NotBefore))
	case gang.CodeQuota:
		return fmt.Sprintf("tenant %s uses %d GPUs of its quota of %d (max_gpus)", w.tenant.Name, w.tenant.Running, w.tenant.MaxGPUs)
	case gang.CodeVictims:
		if len(w.plan.victims) == 0 {
			return fmt.Sprintf("resizing; restarts within %s", x.until(w.plan.by))
		}
		return fmt.Sprintf("starts within %s, once its GPUs are released", x.until(w.plan.by))
	case gang.CodeReservedOther:
		if e.cfg.Policy.NoBackfill {
			return "backfill is disabled and the first gang in the queue is blocked"
		}
		return "the free GPUs are reserved for a gang ahead in the queue"
	case gang.CodeWarmLane:
		return fmt.Sprintf("waiting for a warm lane of model %s, which saves %s of loading", w.shape.model, w.shape.load.Round(100*time.Millisecond))
	case gang.CodeMaintenance:
		return x.untilWindow(w)
	case gang.CodeFairShare:
		return fmt.Sprintf("the free GPUs went to a tenant with lower fair-share usage (this tenant's is %.1f GPUs per unit of weight)", e.share(w.tenant))
	}
	if w.Spec.Warmup {
		return fmt.Sprintf("waiting for free GPUs on which to open another lane of model %s", w.shape.model)
	}
	text, known := x.shapes[w.shape]
	if !known {
		r := w.shape.sizes[0].Request
		text = e.sentence(r, e.placer.Diagnose(r)) + e.roomless(r)
		x.shapes[w.shape] = text
	}
	return text
}

func (x *Explainer) until(at time.Time) time.Duration {
	return max(0, at.Sub(x.now)).Round(time.Second)
}

// untilWindow says which window a gang would run into.
func (x *Explainer) untilWindow(w *waiter) string {
	window := x.windowFor(w.shape)
	if window == nil || !window.From.After(x.now) {
		return "it would overlap a maintenance window on the free nodes"
	}
	takes := time.Duration(x.engine.latest(w, w.shape.sizes[0], 0) - x.engine.now.UnixNano())
	return fmt.Sprintf("it would overlap maintenance window %s, which begins in %s (estimated run time %s)",
		window.Name, window.From.Sub(x.now).Round(time.Second), takes.Round(time.Second))
}

// windowFor is the next window of the nodes that have room for a member of a
// shape, whatever is planned for others; nil where there is none.
func (x *Explainer) windowFor(s *shape) *Window {
	next, known := x.windows[s]
	if known {
		return next
	}
	e := x.engine
	for _, z := range s.sizes {
		r := e.placer.Relax(z.Request)
		for _, model := range e.placer.ModelsFor(r) {
			for _, n := range e.placer.Eligible(e.cluster.Root(), r, model, cluster.Free) {
				if w := e.nextWindow(n); w != nil && (next == nil || w.From.Before(next.From)) {
					next = w
				}
			}
		}
	}
	x.windows[s] = next
	return next
}

// roomless tells of the node that comes nearest of those that have GPUs for a
// member, and not the CPU or memory; it is empty where none is such.
func (e *Engine) roomless(r placement.Request) string {
	r = e.placer.Relax(r)
	var best *cluster.Node
	others := 0
	for _, model := range e.placer.ModelsFor(r) {
		if r.PerNode == 0 || !e.placer.Scarce(&r, model) {
			continue
		}
		free := r
		free.Need = gang.Need{}
		for _, n := range e.placer.Eligible(e.cluster.Root(), free, model, cluster.Free) {
			if !placement.LacksRoom(n, r) {
				continue
			}
			others++
			if best == nil || n.Left(cluster.Free).MemoryMiB > best.Left(cluster.Free).MemoryMiB {
				best = n
			}
		}
	}
	if best == nil {
		return ""
	}
	more := ""
	if others--; others > 0 {
		more = fmt.Sprintf(" (likewise on %s more)", nodes(others))
	}
	left, takes := beside(best, r.Need)
	return fmt.Sprintf("; %s has %d free GPUs and %s left, but a member needs %s%s", best.Name, best.Free().Count(), left, takes, more)
}

// beside says what a node has left of what a member needs more of, and how much
// a member takes of that.
func beside(n *cluster.Node, need gang.Need) (left, takes string) {
	has, cost := n.Left(cluster.Free), n.Cost(need)
	if n.Capacity.MemoryMiB > 0 && cost.MemoryMiB > has.MemoryMiB {
		return memory(max(0, has.MemoryMiB)) + " of memory", memory(cost.MemoryMiB)
	}
	takes = fmt.Sprintf("%d MHz", cost.CPUMHz)
	if need.Cores > 0 {
		takes = fmt.Sprintf("%d cores (%s)", need.Cores, takes)
	}
	return fmt.Sprintf("%d MHz of CPU", max(0, has.CPUMHz)), takes
}

// AwaitsRecovery ends the reason of a gang that the usable nodes could not hold even if idle.
const AwaitsRecovery = "; it cannot start until unavailable nodes or GPUs recover"

// sentence says what the request needs, what is there, and so what is short.
func (e *Engine) sentence(r placement.Request, s placement.Shortage) string {
	if r.Missing != "" {
		return fmt.Sprintf("topology.require: the cluster no longer has the level %q: it has %v, widest first", r.Missing, e.cluster.Levels())
	}
	have := e.have(s.Model)
	switch s.Code {
	case gang.CodeConstraint:
		return "needs " + gpusOf(r, "") + e.bounds(r) + "; too few usable nodes qualify"
	case gang.CodeTopology, gang.CodeFragmented:
		each := ""
		if r.Members > 1 {
			each = " each"
		}
		return fmt.Sprintf("needs %s with %d free GPUs%s%s; %s (%s)", nodes(r.Members), r.PerNode, each, e.bounds(r), e.comesNear(r, s), have)
	case gang.CodeGPUModel:
		kind := " of one model"
		if r.GPU != "" {
			kind = ofModel(r.GPU)
		}
		switch {
		case e.cluster.Root().GPUs(cluster.Usable, s.Model) == 0:
		case r.MemoryMiB == 0:
			have = fmt.Sprintf("it fits only across different GPU models (%s)", have)
		default:
			have = fmt.Sprintf("the free GPUs have too little memory or are of different models (%s)", have)
		}
		return "needs " + gpusOf(r, kind+withMemory(r.MemoryMiB)) + e.bounds(r) + "; " + have
	}
	bare := r
	bare.Need = gang.Need{} // that is told by itself
	if !e.placer.CouldRun(bare) {
		have += AwaitsRecovery
	}
	return "needs " + gpusOf(r, "") + e.bounds(r) + "; " + have
}

// have says how many GPUs of a model there are, whatever their places.
func (e *Engine) have(model string) string {
	root := e.cluster.Root()
	free, usable := root.GPUs(cluster.Free, model), root.GPUs(cluster.Usable, model)
	model = cmp.Or(model, "GPU")
	if usable == 0 {
		return fmt.Sprintf("no healthy %s is available", model)
	}
	return fmt.Sprintf("%d of %d usable %s are free", free, usable, model)
}

// bounds says where the members of a request may lie, as the end of a phrase.
func (e *Engine) bounds(r placement.Request) string {
	text := ""
	if r.Require >= 0 {
		text = " in one " + e.cluster.Levels()[r.Require]
	}
	var avoid []string
	for _, id := range e.placer.Relax(r).Avoid {
		if n := e.cluster.Node(id); n != nil {
			id = n.Name
		}
		avoid = append(avoid, id)
	}
	if len(avoid) > 0 {
		text += fmt.Sprintf(" outside %s, where it failed", strings.Join(avoid, ", "))
	}
	if r.NoSpot && e.cluster.Spots() > 0 {
		text += " outside spot nodes, which require a checkpoint block"
	}
	return text + e.restriction(r.Within)
}

// comesNear says how far the best domain is from what the request needs.
func (e *Engine) comesNear(r placement.Request, s placement.Shortage) string {
	switch {
	case s.Nodes <= 0:
		return "no node qualifies"
	case r.Require < 0 && s.Nodes == 1:
		return "only 1 qualifies"
	case r.Require < 0:
		return fmt.Sprintf("only %d qualify", s.Nodes)
	}
	return fmt.Sprintf("%s is the best match, with %d", path(s.Domain), s.Nodes)
}

// gpusOf names the GPUs of a request, of a kind, and how they are to lie.
func gpusOf(r placement.Request, kind string) string {
	gpus := fmt.Sprintf("%d GPUs%s", r.Members*max(r.PerNode, 1), kind)
	if r.Members*r.PerNode == 1 {
		gpus = "1 GPU" + kind
	}
	switch {
	case r.PerNode == 0: // unknown yet
		return gpus
	case r.Members == 1:
		return gpus + " on one node"
	}
	return fmt.Sprintf("%s (%s x %d)", gpus, nodes(r.Members), r.PerNode)
}

func nodes(n int) string {
	if n == 1 {
		return "1 node"
	}
	return fmt.Sprintf("%d nodes", n)
}

func ofModel(model string) string {
	if model == "" {
		return ""
	}
	return " of model " + model
}

func withMemory(mib int) string {
	if mib == 0 {
		return ""
	}
	return " with " + memory(mib) + " each"
}

func memory(mib int) string {
	if mib%1024 == 0 {
		return fmt.Sprintf("%d GiB", mib/1024)
	}
	return fmt.Sprintf("%d MiB", mib)
}

// path names a domain with those around it, e.g. "s0/l1".
func path(d *cluster.Domain) string {
	if d == nil || d.Parent == nil {
		return "the cluster"
	}
	if d.Parent.Parent == nil {
		return d.Name
	}
	return path(d.Parent) + "/" + d.Name
}

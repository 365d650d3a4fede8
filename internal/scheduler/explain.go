package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// shortage is what keeps a request from being placed now.
type shortage struct {
	code gang.Code
	near
}

// near is the domain that comes nearest to having room for a request.
type near struct {
	domain *cluster.Domain
	model  string
	nodes  int // with enough free GPUs there
}

// code finds in one word why a request that does not fit does not: for plain ones
// of an outline it is the same word.
func (e *Engine) code(r request) gang.Code {
	r = e.relax(r)
	if !e.counted(&r) {
		return e.lacks(r)
	}
	key := outline{members: r.members, perNode: r.perNode, require: r.require, model: r.model}
	c, known := e.codes[key]
	if !known || c.version != e.cluster.Version() {
		c = codeOf{e.cluster.Version(), e.lacks(r)}
		if len(e.codes) >= maxSpots {
			clear(e.codes)
		}
		e.codes[key] = c
	}
	return c.code
}

// counted requests are answered by the counts of the domains, whichever model
// they get.
func (e *Engine) counted(r *request) bool {
	return r.perNode > 0 && r.missing == "" &&
		!slices.ContainsFunc(e.modelsFor(*r), func(model string) bool { return !e.exact(r, model) })
}

// codeOf is why the requests of an outline have no room in a state of the cluster.
type codeOf struct {
	version uint64
	code    gang.Code
}

func (e *Engine) shortage(r request) shortage {
	r = e.relax(r)
	return shortage{e.lacks(r), e.nearest(r)}
}

// lacks finds what a request has too little of.
func (e *Engine) lacks(r request) gang.Code {
	switch {
	case r.perNode == 0: // no node was ever seen that could tell
		return gang.CodeCapacity
	case r.missing != "":
		return gang.CodeTopology
	case r.model != "" && e.cluster.Root().GPUs(cluster.Usable, r.model) == 0:
		return gang.CodeGPUModel
	}
	var free room
	models := e.modelsFor(r)
	for _, model := range models {
		free.all = max(free.all, e.suitable(e.cluster.Root(), r, model))
	}
	anyMemory := r
	anyMemory.memoryMiB = 0
	e.descend(e.cluster.Root(), -1, r.require, func(*cluster.Domain) bool { return true }, func(d *cluster.Domain) {
		mixed := 0
		for _, model := range models {
			free.near = max(free.near, e.suitable(d, r, model))
			n := e.enough(d, r, model)
			free.fits = free.fits || n >= r.members
			if r.memoryMiB > 0 {
				n = e.enough(d, anyMemory, model)
			}
			mixed += n
		}
		free.mixed = free.mixed || mixed >= r.members
	})
	return free.code(r.members * r.perNode)
}

// room is how many GPUs are free of the one model that has most with memory
// enough: in all, and in one domain of the level that is required. Such a domain
// has nodes enough that could take a member: of one model with that memory (fits),
// or if neither model nor memory mattered (mixed).
type room struct {
	all, near   int
	fits, mixed bool
}

func (f room) code(need int) gang.Code {
	switch {
	case f.mixed && !f.fits:
		return gang.CodeGPUModel
	case f.all < need:
		return gang.CodeCapacity
	case f.near < need:
		return gang.CodeTopology
	default:
		return gang.CodeFragmented
	}
}

// nearest finds the domain that comes nearest to having room, of the models that
// could hold the request: others have nothing that it waits for.
func (e *Engine) nearest(r request) near {
	root := e.cluster.Root()
	best := near{domain: root, model: r.model, nodes: -1}
	if r.perNode == 0 || r.missing != "" {
		return best
	}
	for _, model := range e.holders(r) {
		e.descend(root, -1, r.require, func(*cluster.Domain) bool { return true }, func(d *cluster.Domain) {
			if n := e.enough(d, r, model); n > best.nodes {
				best = near{domain: d, model: model, nodes: n}
			}
		})
	}
	return best
}

// holders lists the models that could hold a request: with what is in order now,
// or else with all that there is.
func (e *Engine) holders(r request) []string {
	models := e.modelsFor(r)
	for _, v := range []cluster.View{cluster.Usable, cluster.Total} {
		could := slices.DeleteFunc(slices.Clone(models), func(model string) bool {
			return len(e.sufficient(r.anywhere(), model, r.require, v)) == 0
		})
		if len(could) > 0 {
			return could
		}
	}
	return models // of nodes that are gone
}

// suitable counts the free GPUs of a domain that the request could use if their
// number on each node did not matter; enough counts the nodes that could take a
// member.
func (e *Engine) suitable(d *cluster.Domain, r request, model string) int {
	if e.exact(&r, model) {
		return d.GPUs(cluster.Free, model)
	}
	gpus := 0
	anywhere := r
	anywhere.perNode, anywhere.need = 1, gang.Need{}
	for _, n := range e.eligible(d, anywhere, model, cluster.Free) {
		if !lacksRoom(n, r) {
			gpus += n.Free().Count()
		}
	}
	return gpus
}

// lacksRoom reports whether a node has GPUs for a member of a request, and not
// the CPU and memory.
func lacksRoom(n *cluster.Node, r request) bool {
	return n.Free().Count() >= r.perNode && !n.Fits(cluster.Free, r.need)
}

func (e *Engine) enough(d *cluster.Domain, r request, model string) int {
	if e.exact(&r, model) {
		return d.NodesWith(cluster.Free, model, r.perNode)
	}
	return len(e.eligible(d, r, model, cluster.Free))
}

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
		return fmt.Sprintf("tenant %s uses %d GPUs of its quota of %d (max_gpus)", w.tenant.Name, w.tenant.running, w.tenant.MaxGPUs)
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
	case gang.CodeMaintenance:
		return x.untilWindow(w)
	case gang.CodeFairShare:
		return fmt.Sprintf("the free GPUs went to a tenant with lower fair-share usage (this tenant's is %.1f GPUs per unit of weight)", e.share(w.tenant))
	}
	text, known := x.shapes[w.shape]
	if !known {
		r := w.shape.sizes[0].request
		text = e.sentence(r, e.shortage(r)) + e.roomless(r)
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
		r := e.relax(z.request)
		for _, model := range e.modelsFor(r) {
			for _, n := range e.eligible(e.cluster.Root(), r, model, cluster.Free) {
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
func (e *Engine) roomless(r request) string {
	r = e.relax(r)
	var best *cluster.Node
	others := 0
	for _, model := range e.modelsFor(r) {
		if r.perNode == 0 || !e.scarce(&r, model) {
			continue
		}
		free := r
		free.need = gang.Need{}
		for _, n := range e.eligible(e.cluster.Root(), free, model, cluster.Free) {
			if !lacksRoom(n, r) {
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
	left, takes := beside(best, r.need)
	return fmt.Sprintf("; %s has %d free GPUs and %s left, a member takes %s%s", best.Name, best.Free().Count(), left, takes, more)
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

// sentence says what the request needs, what is there, and so what is short.
func (e *Engine) sentence(r request, s shortage) string {
	if r.missing != "" {
		return fmt.Sprintf("topology.require: the cluster no longer has the level %q: it has %v, widest first", r.missing, e.cluster.Levels())
	}
	have := e.have(s.model)
	switch s.code {
	case gang.CodeTopology, gang.CodeFragmented:
		each := ""
		if r.members > 1 {
			each = " each"
		}
		return fmt.Sprintf("needs %s with %d free GPUs%s%s; %s (%s)", nodes(r.members), r.perNode, each, e.bounds(r), e.comesNear(r, s), have)
	case gang.CodeGPUModel:
		kind := " of one model"
		if r.model != "" {
			kind = ofModel(r.model)
		}
		switch {
		case e.cluster.Root().GPUs(cluster.Usable, s.model) == 0:
		case r.memoryMiB == 0:
			have = fmt.Sprintf("it fits only across different GPU models (%s)", have)
		default:
			have = fmt.Sprintf("the free GPUs have too little memory or are of different models (%s)", have)
		}
		return "needs " + gpusOf(r, kind+withMemory(r.memoryMiB)) + e.bounds(r) + "; " + have
	}
	bare := r
	bare.need = gang.Need{} // that is told by itself
	if !e.couldRun(bare) {
		have += "; it cannot start until unavailable nodes or GPUs recover"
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
	return fmt.Sprintf("%d of %d usable %s are free in all", free, usable, model)
}

// bounds says where the members of a request may lie, as the end of a phrase.
func (e *Engine) bounds(r request) string {
	text := ""
	if r.require >= 0 {
		text = " in one " + e.cluster.Levels()[r.require]
	}
	var avoid []string
	for _, id := range e.relax(r).avoid {
		if n := e.cluster.Node(id); n != nil {
			id = n.Name
		}
		avoid = append(avoid, id)
	}
	if len(avoid) > 0 {
		text += fmt.Sprintf(" outside %s, where it failed", strings.Join(avoid, ", "))
	}
	if r.noSpot && e.cluster.Spots() > 0 {
		text += " outside spot nodes, which require a checkpoint block"
	}
	return text
}

// comesNear says how far the best domain is from what the request needs.
func (e *Engine) comesNear(r request, s shortage) string {
	switch {
	case s.nodes <= 0:
		return "no node qualifies"
	case r.require < 0 && s.nodes == 1:
		return "only 1 qualifies"
	case r.require < 0:
		return fmt.Sprintf("only %d qualify", s.nodes)
	}
	return fmt.Sprintf("%s is the best match, with %d", path(s.domain), s.nodes)
}

// gpusOf names the GPUs of a request, of a kind, and how they are to lie.
func gpusOf(r request, kind string) string {
	gpus := fmt.Sprintf("%d GPUs%s", r.members*max(r.perNode, 1), kind)
	if r.members*r.perNode == 1 {
		gpus = "1 GPU" + kind
	}
	switch {
	case r.perNode == 0: // unknown yet
		return gpus
	case r.members == 1:
		return gpus + " on one node"
	}
	return fmt.Sprintf("%s (%s x %d)", gpus, nodes(r.members), r.perNode)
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

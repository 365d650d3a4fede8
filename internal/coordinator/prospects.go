package coordinator

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/forecast"
)

const (
	// A list of more than manyOccupants runs is reused for occupantsLast, although the engine changes.
	manyOccupants = 256
	occupantsLast = time.Second
)

// occupancy is the cached result of Explainer.Occupants for one tier. The list is immutable.
type occupancy struct {
	runs   []scheduler.Occupant
	at     time.Time
	covers engineVersion
}

// ProspectJob is a copy of what an inquiry needs. It shares nothing mutable with the Core.
type ProspectJob struct {
	now      time.Time
	gangs    map[gang.ID]gang.Prospect
	openings []*opening
	guesses  []guess
}

// opening holds the arguments of forecast.Opening.
type opening struct {
	spec      gang.Spec
	newcomer  scheduler.Newcomer
	occupants []scheduler.Occupant
	result    *gang.Opening
}

func (o *opening) compute(now time.Time) *gang.Opening {
	if o.result == nil {
		o.result = new(forecast.Opening(&o.spec, o.newcomer, o.occupants, now))
	}
	return o.result
}

// guess is a waiting gang that no forecast covers yet. It is treated like a newcomer of its class.
type guess struct {
	id    gang.ID
	class *opening
	// starts is its provisional placement in Unix milliseconds, or 0.
	starts    int64
	remaining time.Duration
}

// Prospects copies what an inquiry needs. It simulates nothing, and leaves the arithmetic to Run.
func (v View) Prospects(in gang.Inquiry) *ProspectJob {
	b := &prospectBuilder{
		View: v, reasons: v.core.engine.Explainer(v.core.now), classes: make(map[prospectClass]*opening), outside: make(map[string][]uint64),
		job: &ProspectJob{now: v.core.now, gangs: make(map[gang.ID]gang.Prospect, len(in.Gangs))},
	}
	for _, id := range in.Gangs {
		if g := v.core.gangs.get(id); g != nil {
			b.job.gangs[id] = b.prospect(g)
		}
	}
	for _, spec := range in.Specs {
		b.job.openings = append(b.job.openings, b.opening(newEntry(spec, math.MaxUint64, v.core.now)))
	}
	return b.job
}

// Run finishes the answer, on any goroutine. Call it once.
func (j *ProspectJob) Run() gang.Prospects {
	out := gang.Prospects{Gangs: j.gangs}
	for _, o := range j.openings {
		out.Openings = append(out.Openings, *o.compute(j.now))
	}
	for _, g := range j.guesses {
		p, o := out.Gangs[g.id], g.class.compute(j.now)
		if len(o.Ready) == 0 {
			continue
		}
		if p.Ready = cmp.Or(g.starts, o.Ready[0]); g.starts != 0 && !g.class.newcomer.Warm {
			p.Ready += g.class.newcomer.Load.Milliseconds()
		}
		p.Ends = p.Ready + int64(o.Slowdown*float64(g.remaining.Milliseconds()))
		out.Gangs[g.id] = p
	}
	return out
}

type prospectBuilder struct {
	View
	job     *ProspectJob
	reasons *scheduler.Explainer
	classes map[prospectClass]*opening
	// outside has the Seq of the gangs that cannot enter the engine, by template. "" stands for all templates.
	outside map[string][]uint64
}

type prospectClass struct {
	tenant, tier, lane string
	gpus               int
	hasDeadline        bool
}

func (b *prospectBuilder) prospect(g *entry) gang.Prospect {
	s := b.describe(g, false, b.reasons)
	p := gang.Prospect{State: s.State, Code: s.Code, Position: s.Position, GPUs: s.Size()}
	switch s.State {
	case gang.Queued, gang.Preempting, gang.Recovering:
		b.waiting(g, cmp.Or(s.Wait, new(gang.WaitReason)), &p)
	case gang.Launching, gang.Running, gang.Finishing:
		_, ends, _ := b.core.engine.Expect(s.ID, b.core.now)
		if p.Ends = max(0, gang.Millis(ends)); s.State == gang.Launching && !ends.IsZero() {
			p.Ready = gang.Millis(b.core.engine.FirstStep(s.ID))
		}
	}
	return p
}

func (b *prospectBuilder) waiting(g *entry, wait *gang.WaitReason, p *gang.Prospect) {
	code, position := b.obstacle(g)
	if p.Position == 0 {
		p.Position = position
	}
	switch {
	case code != "":
		p.Code = code
		return
	case wait.Code == gang.CodeHeld, wait.Code == gang.CodeWeights, wait.Code == gang.CodeProvisioning && wait.StartsInMillis == 0:
		return
	case !forecast.Startable(*wait):
		p.Code = gang.CodeConstraint
		return
	}
	starts, ends := b.expectedTimes(g, wait)
	switch times, covered := b.core.forecasts.latest.result.Of(g.rec.ID, g.rec.Attempt+1); {
	case ends != 0:
		p.Ready, p.Ends = starts+times.Startup.Milliseconds(), ends
	case starts != 0 || !covered || !times.Start.IsZero():
		class := prospectClass{g.rec.Tenant, g.rec.Tier, g.spec.LaneKey(), g.spec.GPUs, g.spec.DeadlineMillis != 0}
		if b.classes[class] == nil {
			b.classes[class] = b.opening(g)
		}
		next := b.core.forForecast(g)
		b.job.guesses = append(b.job.guesses, guess{g.rec.ID, b.classes[class], starts, max(time.Second, next.Spec.Estimate-next.Done)})
	}
}

// obstacle returns what keeps a gang from the scheduler for an unknown time, or "", and the position
// that it would have if it joined the engine's queue now.
func (b *prospectBuilder) obstacle(g *entry) (code gang.Code, position int) {
	if !g.inEngine {
		position = b.reasons.PositionFor(g.forEngine())
	}
	switch {
	case !b.core.deciding():
		return gang.CodeNotReconciled, position + b.outsideAhead(g, "")
	case !g.inEngine && b.core.gangs.templateProblem(g.rec.Template) != "":
		return gang.CodeTemplateUnavailable, position + b.outsideAhead(g, g.rec.Template)
	case b.core.budgets.blocks(g):
		return gang.CodeBudget, position
	}
	return "", position
}

func (b *prospectBuilder) outsideAhead(g *entry, template string) int {
	all, known := b.outside[template]
	if !known {
		for _, o := range b.core.gangs.all() {
			if o.rec.State == gang.Queued && !o.inEngine && !o.rec.Blocked && (template == "" || o.rec.Template == template) {
				all = append(all, o.rec.Seq)
			}
		}
		b.outside[template] = all
	}
	ahead, _ := slices.BinarySearch(all, g.rec.Seq)
	return ahead
}

func (b *prospectBuilder) opening(g *entry) *opening {
	if code, position := b.obstacle(g); code != "" {
		return &opening{result: &gang.Opening{Code: code, Position: position}}
	}
	next := b.core.forForecast(g)
	return &opening{spec: *next.Spec, newcomer: b.reasons.Newcomer(next), occupants: b.occupants(g.rec.Tier)}
}

func (b *prospectBuilder) occupants(tier string) []scheduler.Occupant {
	c := b.core
	last, known := c.forecasts.occupancy[tier]
	if known && c.now.Sub(last.at) < occupantsLast && (last.covers == c.engine.version || len(last.runs) > manyOccupants) {
		return last.runs
	}
	if c.forecasts.occupancy == nil {
		c.forecasts.occupancy = make(map[string]occupancy)
	}
	runs := b.reasons.Occupants(tier)
	c.forecasts.occupancy[tier] = occupancy{runs, c.now, c.engine.version}
	return runs
}

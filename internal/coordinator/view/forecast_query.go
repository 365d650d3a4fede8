package view

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/forecast"
)

const (
	// A list of running gangs is cached for up to occupantsTTL. A list of more than manyOccupants gangs stays cached
	// even if the engine's state changes.
	manyOccupants = 256
	occupantsTTL  = time.Second
)

// occupancy is the cached result of Explainer.Occupants for one tier. The list is immutable.
type occupancy struct {
	runs   []scheduler.Occupant
	at     time.Time
	covers msg.EngineVersion
}

// ForecastQueryJob is a copy of what a query needs. It shares nothing mutable with the Core.
type ForecastQueryJob struct {
	now      time.Time
	gangs    map[gang.ID]ganginfo.Forecast
	openings []*opening
	guesses  []guess
}

// opening predicts when there will be capacity for a new gang. It holds the arguments of forecast.Opening, and caches
// the result.
type opening struct {
	spec      gang.Spec
	newcomer  scheduler.Newcomer
	occupants []scheduler.Occupant
	result    *ganginfo.SpecForecast
}

func (o *opening) compute(now time.Time) *ganginfo.SpecForecast {
	if o.result == nil {
		o.result = new(forecast.Opening(&o.spec, o.newcomer, o.occupants, now))
	}
	return o.result
}

// guess is a waiting gang that no forecast covers yet. It is estimated like a new gang of its class.
type guess struct {
	id    gang.ID
	class *opening
	// starts is the gang's provisional start time in Unix milliseconds, or 0.
	starts    int64
	remaining time.Duration
}

// ForecastGangs copies what a query needs. It simulates nothing, and leaves the arithmetic to Run.
func (v *Reader) ForecastGangs(in ganginfo.ForecastQuery) *ForecastQueryJob {
	b := &queryBuilder{
		Reader: v, explainer: v.src.Engine.Explainer(v.Now()), classes: make(map[forecastClass]*opening), outsideEngine: make(map[string][]uint64),
		job: &ForecastQueryJob{now: v.Now(), gangs: make(map[gang.ID]ganginfo.Forecast, len(in.Gangs))},
	}
	for _, id := range in.Gangs {
		if g := v.src.Gangs.Get(id); g != nil {
			b.job.gangs[id] = b.gangForecast(g)
		}
	}
	for _, spec := range in.Specs {
		b.job.openings = append(b.job.openings, b.opening(gangs.New(spec, math.MaxUint64, v.Now())))
	}
	return b.job
}

// Run computes the forecasts, on any goroutine. Call it once.
func (j *ForecastQueryJob) Run() ganginfo.ForecastResult {
	out := ganginfo.ForecastResult{Gangs: j.gangs}
	for _, o := range j.openings {
		out.Specs = append(out.Specs, *o.compute(j.now))
	}
	for _, g := range j.guesses {
		p := out.Gangs[g.id]
		o := g.class.compute(j.now)
		if len(o.Ready) == 0 {
			continue
		}
		p.Ready = cmp.Or(g.starts, o.Ready[0])
		if g.starts != 0 && !g.class.newcomer.Warm {
			p.Ready += g.class.newcomer.Load.Milliseconds()
		}
		p.Ends = p.Ready + int64(o.Slowdown*float64(g.remaining.Milliseconds()))
		out.Gangs[g.id] = p
	}
	return out
}

type queryBuilder struct {
	*Reader
	job       *ForecastQueryJob
	explainer *scheduler.Explainer
	classes   map[forecastClass]*opening
	// outsideEngine holds the Seq of each queued gang that cannot enter the engine, keyed by template. The key ""
	// stands for all templates.
	outsideEngine map[string][]uint64
}

type forecastClass struct {
	tenant, tier, lane string
	gpus               int
	hasDeadline        bool
}

func (b *queryBuilder) gangForecast(g *gangs.Gang) ganginfo.Forecast {
	s := b.Describe(g, false, b.explainer)
	p := ganginfo.Forecast{State: s.State, Code: s.Code, Position: s.Position, GPUs: s.Size()}
	switch s.State {
	case gang.Queued, gang.Preempting, gang.Recovering:
		b.forecastWaiting(g, cmp.Or(s.Wait, new(ganginfo.WaitReason)), &p)
	case gang.Launching, gang.Running, gang.Finishing:
		_, ends, _ := b.src.Engine.ExpectedTimes(s.ID, b.Now())
		p.Ends = max(0, gang.Millis(ends))
		if s.State == gang.Launching && !ends.IsZero() {
			p.Ready = gang.Millis(b.src.Engine.FirstStep(s.ID))
		}
	}
	return p
}

func (b *queryBuilder) forecastWaiting(g *gangs.Gang, wait *ganginfo.WaitReason, p *ganginfo.Forecast) {
	code, position := b.obstacle(g)
	p.Position = cmp.Or(p.Position, position)
	switch {
	case code != "":
		p.Code = code
		return
	case wait.Code == client.WaitHeld, wait.Code == client.WaitWeights, wait.Code == client.WaitProvisioning && wait.StartsInMillis == 0:
		return
	case !forecast.Startable(*wait):
		p.Code = client.WaitConstraint
		return
	}
	starts, ends := b.expectedTimes(g, wait)
	switch times, covered := b.src.Forecasts.latest.Result.Of(g.ID(), g.Attempt()+1); {
	case ends != 0:
		p.Ready = starts + times.Startup.Milliseconds()
		p.Ends = ends
	case starts != 0 || !covered || !times.Start.IsZero():
		class := forecastClass{g.Tenant(), g.Tier(), g.Spec().LaneKey(), g.Spec().GPUs, g.Spec().DeadlineMillis != 0}
		if b.classes[class] == nil {
			b.classes[class] = b.opening(g)
		}
		next := b.src.Demand.ForForecast(g)
		b.job.guesses = append(b.job.guesses, guess{g.ID(), b.classes[class], starts, max(time.Second, next.Spec.ExpectedRun()-next.Done)})
	}
}

// obstacle returns the code of a wait that keeps a gang from being scheduled for an unknown time, or "". It also
// returns the position that the gang would have if it joined the engine's queue now.
func (b *queryBuilder) obstacle(g *gangs.Gang) (code client.WaitCode, position int) {
	if !g.InEngine() {
		position = b.explainer.PositionFor(g.ForEngine())
	}
	switch {
	case !b.Deciding():
		return client.WaitStarting, position + b.outsideAhead(g, "")
	case !g.InEngine() && b.src.Templates.Problem(g.Template()) != "":
		return client.WaitTemplateUnavailable, position + b.outsideAhead(g, g.Template())
	case b.src.Budgets.Exhausted(g) != "":
		return client.WaitBudget, position
	}
	return "", position
}

func (b *queryBuilder) outsideAhead(g *gangs.Gang, template string) int {
	all, known := b.outsideEngine[template]
	if !known {
		for _, o := range b.src.Gangs.All() {
			if o.State() == gang.Queued && !o.InEngine() && !o.Blocked() && (template == "" || o.Template() == template) {
				all = append(all, o.Seq())
			}
		}
		b.outsideEngine[template] = all
	}
	ahead, _ := slices.BinarySearch(all, g.Seq())
	return ahead
}

func (b *queryBuilder) opening(g *gangs.Gang) *opening {
	if code, position := b.obstacle(g); code != "" {
		return &opening{result: &ganginfo.SpecForecast{Code: code, Position: position}}
	}
	next := b.src.Demand.ForForecast(g)
	return &opening{spec: *next.Spec, newcomer: b.explainer.Newcomer(next), occupants: b.occupants(g.Tier())}
}

func (b *queryBuilder) occupants(tier string) []scheduler.Occupant {
	last, known := b.src.Forecasts.occupancy[tier]
	if known && b.Now().Sub(last.at) < occupantsTTL && (last.covers == b.src.Engine.Version() || len(last.runs) > manyOccupants) {
		return last.runs
	}
	if b.src.Forecasts.occupancy == nil {
		b.src.Forecasts.occupancy = make(map[string]occupancy)
	}
	runs := b.explainer.Occupants(tier)
	b.src.Forecasts.occupancy[tier] = occupancy{runs, b.Now(), b.src.Engine.Version()}
	return runs
}

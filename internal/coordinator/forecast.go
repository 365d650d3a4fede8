package coordinator

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/forecast"
)

const (
	// projectionLasts is how long a forecast that assumed arrivals holds if nothing happens.
	projectionLasts = time.Minute
	// maxMoved bounds the gangs whose watchers one forecast wakes.
	maxMoved = 256
)

// forecasts holds the latest forecast of the queue, and the traffic for the next one. Forecasts
// are only shown: no decision depends on them.
type forecasts struct {
	arrivals forecast.Arrivals
	latest   Forecasted
	// occupancy is by tier.
	occupancy map[string]occupancy
}

// Forecasted delivers the result of a ForecastJob.
type Forecasted struct {
	result *forecast.Result
	at     time.Time
	covers engineVersion
	// moved are gangs whose expected start differs materially from the previous forecast.
	moved []gang.ID
}

func (Forecasted) input() {}

func (c *Core) forecasted(in Forecasted) {
	c.forecasts.latest = in
	for _, id := range in.moved {
		c.act(Changed{id})
	}
}

// arrived counts a gang as traffic when it first becomes eligible to start.
func (e *env) arrived(g *entry) {
	e.forecasts.arrivals.Add(e.forForecast(g), e.now)
}

// forForecast is estimator.forEngine without side effects, and so without the weights' node sets.
func (e *env) forForecast(g *entry) scheduler.Gang {
	out := g.forEngine()
	out.Spec = e.estimator.complete(g.spec)
	for _, r := range e.templateNodes.restrictions(g.spec) {
		out.Within = append(out.Within, r.name)
	}
	return out
}

// ForecastNeed says how much a new forecast would add.
type ForecastNeed int

// The needs.
const (
	ForecastCurrent ForecastNeed = iota // nothing has changed, or the queue is empty
	ForecastStale                       // the scheduler's state has changed
	ForecastMissing                     // a gang has joined the queue
)

// ForecastNeed reports whether the queue needs a new forecast.
func (v View) ForecastNeed() ForecastNeed {
	c, last := v.core, &v.core.forecasts.latest
	outdated := last.result != nil && last.result.Projected > 0 && c.now.Sub(last.at) > projectionLasts
	switch {
	case !c.deciding() || c.engine.version == last.covers && !outdated || c.queue.empty():
		return ForecastCurrent
	case c.engine.version.joins != last.covers.joins:
		return ForecastMissing
	}
	return ForecastStale
}

// ForecastJob is a copy of the state that a forecast needs. It shares nothing mutable with the Core.
type ForecastJob struct {
	now      time.Time
	rules    scheduler.Config
	capture  scheduler.Capture
	traffic  forecast.Traffic
	version  engineVersion
	previous *forecast.Result
}

// ForecastJob copies the scheduler's state, in time proportional to the nodes and gangs.
func (v View) ForecastJob() *ForecastJob {
	c := v.core
	job := &ForecastJob{
		now: c.now, rules: c.cfg.Rules, capture: c.engine.Capture(), version: c.engine.version,
		traffic: forecast.Traffic{Recent: c.forecasts.arrivals}, previous: c.forecasts.latest.result,
	}
	for _, id := range sortedIDs(c.queue.resting) {
		if g := c.queue.resting[id]; c.queue.backingOff(g) {
			retry := c.forForecast(g)
			retry.NotBefore = g.notBefore
			job.traffic.Retries = append(job.traffic.Retries, retry)
		}
	}
	return job
}

// Run computes the forecast, on any goroutine, and simulates until expired says to stop. Call it
// once. Give the result to the Core even after an error: it then withdraws the previous forecast.
func (j *ForecastJob) Run(expired func() bool) (Forecasted, error) {
	result, err := forecast.Queue(forecast.State{Rules: j.rules, Snapshot: j.capture.Snapshot(), Now: j.now}, j.traffic, expired)
	return Forecasted{result: result, at: j.now, covers: j.version, moved: result.Moved(j.previous, maxMoved)}, err
}

// expectStart replaces the reserved start in a queued gang's wait reason with its expected start.
func (v View) expectStart(g *entry, position int, wait *gang.WaitReason) {
	if v.core.held(g) || wait.Code == gang.CodeConstraint || wait.Code == gang.CodeWeights || wait.Code == gang.CodeProvisioning {
		return // the scheduler cannot end this wait
	}
	result := v.core.forecasts.latest.result
	var in time.Duration
	switch times, covered := result.Of(g.rec.ID, g.rec.Attempt+1); {
	case covered && times.Start.IsZero():
	case covered && times.Start.After(v.core.now):
		in = times.Start.Sub(v.core.now)
	case covered && wait.Code == gang.CodeVictims: // its victims are late, and may stop at any moment
		in = time.Second
	case g.inEngine:
		in = result.Provisional(g.rec.Tier, position, *wait)
	}
	wait.StartsInMillis = (in + time.Millisecond - 1).Milliseconds()
	if wait.PreemptsInMillis > wait.StartsInMillis {
		wait.PreemptsInMillis = 0
	}
}

// expectedTimes returns the start and end of a queued gang in Unix milliseconds, or 0 if unknown.
func (v View) expectedTimes(g *entry, wait *gang.WaitReason) (starts, ends int64) {
	if wait == nil || wait.StartsInMillis == 0 {
		return 0, 0
	}
	starts = gang.Millis(v.core.now) + wait.StartsInMillis
	if times, _ := v.core.forecasts.latest.result.Of(g.rec.ID, g.rec.Attempt+1); times.End.After(times.Start) {
		ends = starts + times.End.Sub(times.Start).Milliseconds()
	}
	return starts, ends
}

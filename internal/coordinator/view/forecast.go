package view

import (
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
	// projectionTTL is how long a forecast that assumed future arrivals stays valid if nothing happens.
	projectionTTL = time.Minute
	// maxMoved limits the gangs whose watchers one forecast wakes.
	maxMoved = 256
)

// Forecasts holds the latest forecast of the queue, and the recent arrivals for the next one. Forecasts are only
// displayed: no decision depends on them.
type Forecasts struct {
	arrivals forecast.Arrivals
	latest   msg.Forecasted
	// occupancy caches the running gangs for forecast queries, keyed by tier.
	occupancy map[string]occupancy
}

// Deliver replaces the latest forecast.
func (f *Forecasts) Deliver(in msg.Forecasted) { f.latest = in }

// RecordArrival records a gang's arrival for later forecasts.
func (f *Forecasts) RecordArrival(g scheduler.Gang, now time.Time) { f.arrivals.Add(g, now) }

// ForecastNeed describes how urgently a new forecast is needed.
type ForecastNeed int

const (
	ForecastCurrent ForecastNeed = iota // nothing has changed, or the queue is empty
	ForecastStale                       // the scheduler's state has changed
	ForecastMissing                     // a gang has joined the queue
)

// ForecastNeed returns how urgently the queue needs a new forecast.
func (v *Reader) ForecastNeed() ForecastNeed {
	last := &v.src.Forecasts.latest
	outdated := last.Result != nil && last.Result.Projected > 0 && v.Now().Sub(last.At) > projectionTTL
	switch {
	case !v.Deciding() || v.src.Engine.Version() == last.Covers && !outdated || v.src.Queue.Empty():
		return ForecastCurrent
	case v.src.Engine.Version().Joins != last.Covers.Joins:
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
	version  msg.EngineVersion
	previous *forecast.Result
}

// ForecastJob copies the scheduler's state, in time proportional to the nodes and gangs.
func (v *Reader) ForecastJob() *ForecastJob {
	job := &ForecastJob{
		now: v.Now(), rules: v.Rules(), capture: v.src.Engine.Capture(), version: v.src.Engine.Version(),
		traffic: forecast.Traffic{Recent: v.src.Forecasts.arrivals}, previous: v.src.Forecasts.latest.Result,
	}
	for _, g := range v.src.Queue.BackingOff() {
		retry := v.src.Demand.ForForecast(g)
		retry.NotBefore = g.NotBefore()
		job.traffic.Retries = append(job.traffic.Retries, retry)
	}
	return job
}

// Run computes the forecast, on any goroutine, and stops simulating early if expired returns true. Call it once. Pass
// the result to the Core even after an error: it then withdraws the previous forecast.
func (j *ForecastJob) Run(expired func() bool) (msg.Forecasted, error) {
	result, err := forecast.Queue(forecast.State{Rules: j.rules, Snapshot: j.capture.Snapshot(), Now: j.now}, j.traffic, expired)
	return msg.Forecasted{Result: result, At: j.now, Covers: j.version, Moved: result.Moved(j.previous, maxMoved)}, err
}

// expectStart replaces the reserved start in a queued gang's wait reason with the start that the forecast expects.
func (v *Reader) expectStart(g *gangs.Gang, position int, wait *ganginfo.WaitReason) {
	if v.src.Demand.Held(g) || wait.Code == client.WaitConstraint || wait.Code == client.WaitWeights || wait.Code == client.WaitProvisioning {
		return // the scheduler cannot end this wait, so its forecast does not apply
	}
	result := v.src.Forecasts.latest.Result
	var startsIn time.Duration
	switch times, covered := result.Of(g.ID(), g.Attempt()+1); {
	case covered && times.Start.IsZero():
	case covered && times.Start.After(v.Now()):
		startsIn = times.Start.Sub(v.Now())
	case covered && wait.Code == client.WaitVictims: // the gangs that it preempts are late, and may stop at any moment
		startsIn = time.Second
	case g.InEngine():
		startsIn = result.Provisional(g.Tier(), position, *wait)
	}
	wait.StartsInMillis = (startsIn + time.Millisecond - 1).Milliseconds()
	if wait.PreemptsInMillis > wait.StartsInMillis {
		wait.PreemptsInMillis = 0
	}
}

// expectedTimes returns the start and end of a queued gang in Unix milliseconds, or 0 if unknown.
func (v *Reader) expectedTimes(g *gangs.Gang, wait *ganginfo.WaitReason) (starts, ends int64) {
	if wait == nil || wait.StartsInMillis == 0 {
		return 0, 0
	}
	starts = gang.Millis(v.Now()) + wait.StartsInMillis
	if times, _ := v.src.Forecasts.latest.Result.Of(g.ID(), g.Attempt()+1); times.End.After(times.Start) {
		ends = starts + times.End.Sub(times.Start).Milliseconds()
	}
	return starts, ends
}

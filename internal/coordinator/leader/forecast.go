package leader

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/view"
)

const (
	// forecastTime limits the simulation of one forecast. Copying the state and extrapolating the result take additional time.
	forecastTime = 100 * time.Millisecond
	// forecastSpacing limits forecasts to 1/forecastSpacing of one CPU core.
	forecastSpacing = 50
	// forecastEvery is the minimum interval between two refreshes.
	forecastEvery = 2 * time.Second
	// forecastAdvance is how much earlier than forecastSpacing allows a forecast may run, if some gangs have no forecast yet.
	forecastAdvance = 15 * time.Second
)

// forecaster computes forecasts outside the loop, one at a time. Only the loop calls offer.
type forecaster struct {
	cfg  *LoopConfig
	term *term
	jobs chan forecastRun
	// costs carries the duration of the last forecast back to the loop. It is empty while a forecast is running.
	costs chan time.Duration
	pace  forecastPace
}

type forecastRun struct {
	job     *view.ForecastJob
	started time.Time
}

// forecastPace spaces forecasts in proportion to their duration.
type forecastPace struct {
	// lastStart is when the last forecast started. pauseEnd is when the pauses that all forecasts so far have incurred end.
	lastStart, pauseEnd time.Time
}

// charge extends the pause by forecastSpacing times the duration of a forecast.
func (p *forecastPace) charge(cost time.Duration) {
	if p.pauseEnd.Before(p.lastStart) {
		p.pauseEnd = p.lastStart
	}
	p.pauseEnd = p.pauseEnd.Add(forecastSpacing * cost)
}

// threshold returns how urgently a forecast must be needed to run now. It returns false if no forecast may run.
func (p *forecastPace) threshold(now time.Time) (view.ForecastNeed, bool) {
	if now.Before(p.pauseEnd) || now.Sub(p.lastStart) < forecastEvery {
		return view.ForecastMissing, p.pauseEnd.Sub(now) <= forecastAdvance
	}
	return view.ForecastStale, true
}

func newForecaster(cfg *LoopConfig, t *term) *forecaster {
	f := &forecaster{cfg: cfg, term: t, jobs: make(chan forecastRun, 1), costs: make(chan time.Duration, 1)}
	f.costs <- 0
	return f
}

// offer starts a forecast if one is needed and the pace allows it.
func (f *forecaster) offer(v coordinator.View) {
	select {
	case cost := <-f.costs:
		f.pace.charge(cost)
	default:
		return
	}
	now := time.Now()
	if minNeed, affordable := f.pace.threshold(now); !affordable || v.ForecastNeed() < minNeed {
		f.costs <- 0
		return
	}
	f.pace.lastStart = now
	f.jobs <- forecastRun{v.ForecastJob(), now}
}

// run computes forecasts until the term ends.
func (f *forecaster) run() {
	for {
		select {
		case <-f.term.ctx.Done():
			return
		case r := <-f.jobs:
			result, err := f.compute(r.job)
			cost := time.Since(r.started)
			if err != nil {
				f.cfg.Log.Error("failed to forecast the queue; expected starts fall back on reservations", "error", err)
				cost = max(cost, time.Second) // limits the log to about one line a minute
			}
			f.cfg.Metrics.forecasts.Observe(cost.Seconds())
			f.term.send(result)
			f.costs <- cost
		}
	}
}

// compute runs a job and recovers from a panic, because a bug in a simulation must not stop the agent.
func (f *forecaster) compute(job *view.ForecastJob) (_ msg.Forecasted, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	var started time.Time // the start of the simulation, after the copy is restored
	return job.Run(func() bool {
		if started.IsZero() {
			started = time.Now()
		}
		runtime.Gosched() // on a single core, requests would otherwise wait for the end of a 10 ms time slice
		return time.Since(started) > forecastTime || f.term.ctx.Err() != nil
	})
}

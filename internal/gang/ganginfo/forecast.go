package ganginfo

import (
	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// ForecastQuery asks the leader when several gangs will run.
type ForecastQuery struct {
	Gangs []gang.ID
	// Specs describe gangs that have not been submitted. The forecast for each one ignores the others.
	Specs []gang.Spec
}

// ForecastResult is the response to a ForecastQuery. It names no gang, tenant or node that the query did not.
type ForecastResult struct {
	// Gangs omits the gangs that are unknown or archived.
	Gangs map[gang.ID]Forecast
	// Specs has one entry for each of the query's Specs.
	Specs []SpecForecast
}

// Forecast predicts when an accepted gang runs.
type Forecast struct {
	State gang.State
	// Code says why the gang waits. It is client.WaitConstraint whenever the gang would not fit the usable nodes even
	// if they were idle.
	Code client.WaitCode
	// Position is the gang's place in the queue, from 1, or 0 if it does not wait for GPUs. A gang that is
	// temporarily outside the scheduler's queue, as after a failure, has the position at which it would return.
	Position int
	GPUs     int
	// Ready is the expected time of the gang's first step, after its model has loaded. It is 0 once the gang runs.
	// Ends is the gang's expected end. Both are Unix milliseconds, or 0 if unknown.
	Ready, Ends int64
}

// MaxForecastStarts limits SpecForecast.Ready.
const MaxForecastStarts = 256

// SpecForecast predicts when gangs of one specification would run if they were submitted now.
type SpecForecast struct {
	// Code says why the first gang would wait. It is empty if that gang would start immediately.
	Code     client.WaitCode
	Position int
	// Parallel is how many such gangs can run concurrently, given the cluster's capacity and the tenant's quota.
	Parallel int
	// Ready has the expected time of the first step of each of the Parallel gangs, ascending, in Unix milliseconds.
	// It is empty if they cannot start.
	Ready []int64
	// Slowdown is the factor by which the run time grows at the largest size that fits the cluster.
	Slowdown float64
}

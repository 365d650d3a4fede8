package trace

import (
	"math/rand/v2"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Failures configures random failures. They are drawn from a seed before the simulation, so they do not depend on
// scheduling decisions. Each node and GPU has its own random streams, so its failures do not depend on the rest of
// the cluster. Times between failures are exponentially distributed. A mean of 0 disables that kind of failure.
type Failures struct {
	Seed uint64
	// GPUMean and NodeMean are the mean times between failures of one GPU and of one node. Repair is how long each
	// failure lasts.
	GPUMean, NodeMean, Repair time.Duration
	// SlowMean is the mean time until a node becomes slow, by SlowFactor, for
	// Repair.
	SlowMean   time.Duration
	SlowFactor float64
	// SpotMean is the mean time until a spot node gets a termination notice. The node is reclaimed after Notice, and
	// replaced after Repair.
	SpotMean, Notice time.Duration
}

// maxFailures limits the number of generated events.
const maxFailures = 1_000_000

// The numbers of a node's random streams. The stream of GPU i is streamGPU + i.
const (
	streamOutage = iota
	streamCause  // decides whether an outage is a failure or a spot reclaim
	streamSlow
	streamGPU
	streams = streamGPU + cluster.MaxGPUsPerNode
)

// AddTo adds failure events to a scenario, up to a time by which it has most likely finished.
func (f *Failures) AddTo(s *config.Scenario) {
	d := &generator{Failures: f, until: horizon(s)}
	for i, n := range s.Nodes {
		d.outages(i, n)
		d.slowness(i, n)
		for _, g := range n.GPUs {
			d.every(i, streamGPU+g.Index, f.GPUMean, func(at time.Duration) time.Duration {
				d.add(config.ScenarioEvent{At: at, Kind: config.GPUBad, Node: n.ID, GPU: g.Index})
				d.add(config.ScenarioEvent{At: at + f.Repair, Kind: config.GPUOK, Node: n.ID, GPU: g.Index})
				return at + f.Repair
			})
		}
	}
	s.Events = append(s.Events, d.events...)
}

// horizon returns the time after which no failures are generated. It is generous, because events that are never
// reached cost nothing.
func horizon(s *config.Scenario) time.Duration {
	var gpus, work float64 // GPU-nanoseconds
	var last, longestRun time.Duration
	for _, n := range s.Nodes {
		gpus += float64(len(n.GPUs))
	}
	for _, g := range s.Gangs {
		last = max(last, g.At)
		longestRun = max(longestRun, g.Duration)
		work += float64(g.Spec.GPUs) * float64(g.Duration)
	}
	const generous = 4
	packed := time.Duration(min(work/max(gpus, 1), float64(maxTime)))
	return min(last+generous*(min(longestRun, maxTime)+packed), 2*maxTime)
}

// generator collects the failure events that have been generated.
type generator struct {
	*Failures
	until  time.Duration
	events []config.ScenarioEvent
}

func (d *generator) add(e config.ScenarioEvent) {
	const afterFiles = 1 << 30 // at the same instant, generated events follow those from files
	e.Line = afterFiles + len(d.events)
	d.events = append(d.events, e)
}

// every generates the repeated failures of one stream. fail adds a failure's events, and returns the time of recovery.
func (d *generator) every(node, stream int, mean time.Duration, fail func(at time.Duration) time.Duration) {
	if mean <= 0 {
		return
	}
	rng := d.stream(node, stream)
	for at := exponential(rng, mean); at < d.until && len(d.events) < maxFailures; {
		at = fail(at) + exponential(rng, mean)
	}
}

func (d *generator) stream(node, stream int) *rand.Rand {
	return rand.New(rand.NewPCG(d.Seed, uint64(node)*streams+uint64(stream)))
}

// outages generates the outages of a whole node: a failure or a spot reclaim, whichever comes first.
func (d *generator) outages(i int, n cluster.Spec) {
	fails, taken := rate(d.NodeMean), rate(d.SpotMean)
	if !n.Spot {
		taken = 0
	}
	if fails+taken == 0 {
		return
	}
	cause := d.stream(i, streamCause)
	d.every(i, streamOutage, time.Duration(1/(fails+taken)), func(at time.Duration) time.Duration {
		up := at + d.Repair
		if cause.Float64()*(fails+taken) < fails {
			d.add(config.ScenarioEvent{At: at, Kind: config.NodeDown, Node: n.ID})
		} else {
			d.add(config.ScenarioEvent{At: at, Kind: config.SpotNotice, Node: n.ID, Notice: d.Notice})
			up += d.Notice
		}
		d.add(config.ScenarioEvent{At: up, Kind: config.NodeUp, Node: n.ID})
		return up
	})
}

func (d *generator) slowness(i int, n cluster.Spec) {
	d.every(i, streamSlow, d.SlowMean, func(at time.Duration) time.Duration {
		d.add(config.ScenarioEvent{At: at, Kind: config.Slow, Node: n.ID, Factor: d.SlowFactor})
		d.add(config.ScenarioEvent{At: at + d.Repair, Kind: config.Slow, Node: n.ID, Factor: 1})
		return at + d.Repair
	})
}

// rate converts a mean time between failures to failures per nanosecond.
func rate(mean time.Duration) float64 {
	if mean <= 0 {
		return 0
	}
	return 1 / float64(mean)
}

// exponential returns an exponentially distributed duration of at least one nanosecond.
func exponential(rng *rand.Rand, mean time.Duration) time.Duration {
	return time.Duration(min(max(rng.ExpFloat64()*float64(mean), 1), float64(maxTime)))
}

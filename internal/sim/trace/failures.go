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
	// SlowMean is the mean time until a node becomes slow. The node then runs SlowFactor times slower, for the duration Repair.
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
	streamCause  // This stream decides whether an outage is a failure or a spot reclaim.
	streamSlow
	streamGPU
	streamsPerNode = streamGPU + cluster.MaxGPUsPerNode
)

// AddTo adds failure events to a scenario, up to a time by which it has most likely finished.
func (f *Failures) AddTo(s *config.Scenario) {
	gen := &generator{Failures: f, until: horizon(s)}
	for i, n := range s.Nodes {
		gen.addOutages(i, n)
		gen.addSlowdowns(i, n)
		for _, g := range n.GPUs {
			gen.repeatFailures(i, streamGPU+g.Index, f.GPUMean, func(at time.Duration) time.Duration {
				gen.add(config.ScenarioEvent{At: at, Kind: config.GPUBad, Node: n.ID, GPU: g.Index})
				gen.add(config.ScenarioEvent{At: at + f.Repair, Kind: config.GPUOK, Node: n.ID, GPU: g.Index})
				return at + f.Repair
			})
		}
	}
	s.Events = append(s.Events, gen.events...)
}

// horizon returns the time after which no failures are generated. It is generous, because events that are never
// reached cost nothing.
func horizon(s *config.Scenario) time.Duration {
	var gpus, work float64 // work is in GPU-nanoseconds
	var lastArrival, longestRun time.Duration
	for _, n := range s.Nodes {
		gpus += float64(len(n.GPUs))
	}
	for _, g := range s.Gangs {
		lastArrival = max(lastArrival, g.At)
		longestRun = max(longestRun, g.Duration)
		work += float64(g.Spec.GPUs) * float64(g.Duration)
	}
	const safetyFactor = 4
	minMakespan := time.Duration(min(work/max(gpus, 1), float64(maxTime)))
	return min(lastArrival+safetyFactor*(min(longestRun, maxTime)+minMakespan), 2*maxTime)
}

// generator collects the failure events that have been generated.
type generator struct {
	*Failures
	until  time.Duration
	events []config.ScenarioEvent
}

func (gen *generator) add(e config.ScenarioEvent) {
	const afterFiles = 1 << 30 // at the same instant, generated events follow those from files
	e.Line = afterFiles + len(gen.events)
	gen.events = append(gen.events, e)
}

// repeatFailures generates the failures of one random stream of a node. fail adds a failure's events, and returns the
// time of recovery.
func (gen *generator) repeatFailures(node, stream int, mean time.Duration, fail func(at time.Duration) time.Duration) {
	if mean <= 0 {
		return
	}
	rng := gen.stream(node, stream)
	for at := exponential(rng, mean); at < gen.until && len(gen.events) < maxFailures; {
		at = fail(at) + exponential(rng, mean)
	}
}

func (gen *generator) stream(node, stream int) *rand.Rand {
	return rand.New(rand.NewPCG(gen.Seed, uint64(node)*streamsPerNode+uint64(stream)))
}

// addOutages generates the outages of a whole node. Each is a failure or a spot reclaim, whichever comes first.
func (gen *generator) addOutages(i int, n cluster.Spec) {
	failureRate, reclaimRate := rate(gen.NodeMean), rate(gen.SpotMean)
	if !n.Spot {
		reclaimRate = 0
	}
	if failureRate+reclaimRate == 0 {
		return
	}
	cause := gen.stream(i, streamCause)
	gen.repeatFailures(i, streamOutage, time.Duration(1/(failureRate+reclaimRate)), func(at time.Duration) time.Duration {
		recovery := at + gen.Repair
		if cause.Float64()*(failureRate+reclaimRate) < failureRate {
			gen.add(config.ScenarioEvent{At: at, Kind: config.NodeDown, Node: n.ID})
		} else {
			gen.add(config.ScenarioEvent{At: at, Kind: config.SpotNotice, Node: n.ID, Notice: gen.Notice})
			recovery += gen.Notice
		}
		gen.add(config.ScenarioEvent{At: recovery, Kind: config.NodeUp, Node: n.ID})
		return recovery
	})
}

func (gen *generator) addSlowdowns(i int, n cluster.Spec) {
	gen.repeatFailures(i, streamSlow, gen.SlowMean, func(at time.Duration) time.Duration {
		gen.add(config.ScenarioEvent{At: at, Kind: config.Slow, Node: n.ID, Factor: gen.SlowFactor})
		gen.add(config.ScenarioEvent{At: at + gen.Repair, Kind: config.Slow, Node: n.ID, Factor: 1})
		return at + gen.Repair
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

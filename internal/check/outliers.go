package check

import "slices"

// deviceCPU stands in for simulated GPUs.
const deviceCPU = "cpu"

// margins say how far below its reference a measurement is slow.
type margins struct {
	compute, bandwidth float64 // fractions of the reference
	// lostSeconds is how much longer than the reference a slow all-reduce also takes.
	lostSeconds float64
}

var (
	gpuMargins = margins{compute: 0.8, bandwidth: 0.7}
	// Simulated nodes compete for a few cores. The best of many short products varies little
	// even then, but a collective waits for each of its processes to be scheduled.
	cpuMargins = margins{compute: 0.2, bandwidth: 0.2, lostSeconds: 2}
)

// peers identifies measurements that should be equal.
type peers struct {
	device, model string
	// variant is a GPU's data type, or a pair's datacenter.
	variant string
	ranks   int
}

func (k peers) margins() margins {
	if k.device == deviceCPU {
		return cpuMargins
	}
	return gpuMargins
}

// reference is the upper quartile. The median would not do: one slow node of three is in two of three pairs.
func reference(values []float64) float64 {
	slices.Sort(values)
	return values[3*len(values)/4]
}

type measured[T any] struct {
	peers
	value T
}

func (m measured[T]) key() peers { return m.peers }

// judge marks each measurement as OK or Slow, in the light of all so far.
func (p *Plan) judge() {
	var gpus []measured[*GPU]
	var within, between []measured[*AllReduce]
	for _, n := range p.nodes {
		for i := range n.GPUs {
			if g := &n.GPUs[i]; g.Failure == nil && g.TFLOPS > 0 {
				gpus = append(gpus, measured[*GPU]{peers{n.Device, n.Model, g.SpeedDtype, 1}, g})
			}
		}
		if a := n.AllReduce; a != nil && a.Failure == nil {
			within = append(within, measured[*AllReduce]{peers{n.Device, n.Model, "", a.Ranks}, a})
		}
	}
	for _, pair := range p.pairs {
		if n := pair.ends[0]; pair.Failure == nil {
			between = append(between, measured[*AllReduce]{peers{n.Device, n.Model, n.Fabric, pair.Ranks}, &pair.AllReduce})
		}
	}
	for _, group := range groupBy(gpus, measured[*GPU].key) {
		judgeGPUs(group)
	}
	for _, group := range append(groupBy(within, measured[*AllReduce].key), groupBy(between, measured[*AllReduce].key)...) {
		judgeAllReduces(group)
	}
}

func judgeGPUs(group []measured[*GPU]) {
	var values []float64
	for _, m := range group {
		values = append(values, m.value.TFLOPS)
	}
	ref := reference(values)
	for _, m := range group {
		m.value.Status = OK
		m.value.Reference = ref
		if m.value.TFLOPS < m.margins().compute*ref {
			m.value.Status = Slow
		}
	}
}

func judgeAllReduces(group []measured[*AllReduce]) {
	if len(group) < 2 {
		return
	}
	var values []float64
	for _, m := range group {
		values = append(values, m.value.GBPerSecond)
	}
	ref := reference(values)
	for _, m := range group {
		a := m.value
		limit := m.margins()
		a.Status = OK
		a.Reference = ref
		if share := a.GBPerSecond / ref; share < limit.bandwidth && a.Seconds*(1-share) >= limit.lostSeconds {
			a.Status = Slow
		}
	}
}

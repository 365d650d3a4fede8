package check

import "slices"

// deviceCPU is the device that the check program reports on a node whose GPUs are simulated.
const deviceCPU = "cpu"

// margins define how far below its reference a measurement must be to count as slow.
type margins struct {
	compute, bandwidth float64 // fractions of the reference
	// lostSeconds is how much longer than the reference an all-reduce must also take to count as slow.
	lostSeconds float64
}

var (
	gpuMargins = margins{compute: 0.8, bandwidth: 0.7}
	// Simulated nodes compete for a few cores, so their margins are wide. The fastest of many short matrix products
	// varies little even then. An all-reduce varies much more, because it waits until each of its processes is
	// scheduled.
	cpuMargins = margins{compute: 0.2, bandwidth: 0.2, lostSeconds: 2}
)

// peerKey groups the measurements that should be equal, and can therefore be compared.
type peerKey struct {
	device, model string
	// variant is a GPU's data type, or a pair's datacenter.
	variant string
	ranks   int
}

func (k peerKey) margins() margins {
	if k.device == deviceCPU {
		return cpuMargins
	}
	return gpuMargins
}

// upperQuartile returns the reference with which a group's measurements are compared. The median is not robust
// enough: with three nodes, one slow node is in two of the three pairs.
func upperQuartile(values []float64) float64 {
	slices.Sort(values)
	return values[3*len(values)/4]
}

// measured is a measurement with the key of its peer group.
type measured[T any] struct {
	peerKey
	value T
}

func (m measured[T]) key() peerKey { return m.peerKey }

// classify marks each measurement as OK or Slow, by comparing it with all measurements so far.
func (p *Plan) classify() {
	var gpus []measured[*GPU]
	var within, between []measured[*AllReduce]
	for _, n := range p.nodes {
		for i := range n.GPUs {
			if g := &n.GPUs[i]; g.Failure == nil && g.TFLOPS > 0 {
				gpus = append(gpus, measured[*GPU]{peerKey{n.Device, n.Model, g.SpeedDtype, 1}, g})
			}
		}
		if a := n.AllReduce; a != nil && a.Failure == nil {
			within = append(within, measured[*AllReduce]{peerKey{n.Device, n.Model, "", a.Ranks}, a})
		}
	}
	for _, pair := range p.pairs {
		if n := pair.ends[0]; pair.Failure == nil {
			between = append(between, measured[*AllReduce]{peerKey{n.Device, n.Model, n.Fabric, pair.Ranks}, &pair.AllReduce})
		}
	}
	for _, group := range groupBy(gpus, measured[*GPU].key) {
		classifyGPUs(group)
	}
	for _, group := range append(groupBy(within, measured[*AllReduce].key), groupBy(between, measured[*AllReduce].key)...) {
		classifyAllReduces(group)
	}
}

func classifyGPUs(group []measured[*GPU]) {
	var values []float64
	for _, m := range group {
		values = append(values, m.value.TFLOPS)
	}
	ref := upperQuartile(values)
	for _, m := range group {
		m.value.Status = OK
		m.value.Reference = ref
		if m.value.TFLOPS < m.margins().compute*ref {
			m.value.Status = Slow
		}
	}
}

func classifyAllReduces(group []measured[*AllReduce]) {
	if len(group) < 2 {
		return
	}
	var values []float64
	for _, m := range group {
		values = append(values, m.value.GBPerSecond)
	}
	ref := upperQuartile(values)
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

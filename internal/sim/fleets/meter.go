package fleets

import (
	"time"

	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/sim"
	"github.com/gangd/gangd/internal/sim/cloud"
)

// seriesLength is the approximate number of values in each time series of a Result.
const seriesLength = 240

// meter records how many machines are paid for over time.
type meter struct {
	pools     []capacity.Pool
	fixedGPUs int
	// changes holds, for each pool, the changes in its size in time order.
	changes   [][]sizeChange
	peakNodes int
}

// sizeChange is a pool's size from time at onward. paid counts all machines, including the booting ones.
type sizeChange struct {
	at            time.Duration
	paid, booting int
}

func newMeter(pools []capacity.Pool, fixedGPUs int) *meter {
	return &meter{pools: pools, fixedGPUs: fixedGPUs, changes: make([][]sizeChange, len(pools))}
}

func (m *meter) observe(at time.Duration, _ capacity.Plan, groups []*cloud.Group) {
	total := 0
	for i, g := range groups {
		c := sizeChange{at: at, paid: len(g.Machines())}
		for _, machine := range g.Machines() {
			if !machine.Joined {
				c.booting++
			}
		}
		if old := m.changes[i]; len(old) == 0 || old[len(old)-1].paid != c.paid || old[len(old)-1].booting != c.booting {
			m.changes[i] = append(old, c)
		}
		total += c.paid
	}
	m.peakNodes = max(m.peakNodes, total)
}

// fillResult writes the costs and GPU time shares into r. They cover the time until the last gang ended.
func (m *meter) fillResult(r *Result, s *sim.Summary) {
	r.End = time.Duration(s.Makespan)
	r.PeakNodes = m.peakNodes
	r.Step = r.End/seriesLength + time.Millisecond
	paid := float64(m.fixedGPUs) * r.End.Seconds()
	booting := 0.0
	for i, p := range m.pools {
		use, bootHours := integrate(p, m.changes[i], r.Step, r.End)
		r.Pools = append(r.Pools, use)
		r.Cost += use.Cost
		gpuSeconds := float64(p.GPUs) * time.Hour.Seconds()
		paid += use.NodeHours * gpuSeconds
		booting += bootHours * gpuSeconds
	}
	if g := s.GPUSeconds; paid > 0 {
		r.Goodput = g.Goodput() / paid
		r.Booting = booting / paid
		r.Loading = float64(g.Loading) / paid
		r.Redone = float64(g.Lost / max(g.Useful, 1))
	}
}

// integrate computes a pool's usage and cost until end. It also returns the node-hours spent booting.
func integrate(p capacity.Pool, changes []sizeChange, step, end time.Duration) (use PoolUse, bootHours float64) {
	use = PoolUse{Name: p.Name, Nodes: make([]float64, end/step+1)}
	for i, c := range changes {
		until := end
		if i+1 < len(changes) {
			until = min(end, changes[i+1].at)
		}
		for at := c.at; at < until; {
			column := at / step
			span := min(until, (column+1)*step) - at
			use.Nodes[column] += float64(c.paid) * float64(span) / float64(min(step, end-column*step))
			use.NodeHours += float64(c.paid) * span.Hours()
			bootHours += float64(c.booting) * span.Hours()
			at += span
		}
	}
	for _, nodes := range use.Nodes {
		use.HourlyCost = append(use.HourlyCost, nodes*p.Price)
	}
	use.Cost = use.NodeHours * p.Price
	return use, bootHours
}

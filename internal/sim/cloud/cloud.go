// Package cloud simulates a provider's instance group behind the Nomad Autoscaler, with boot delays, stock-outs
// (periods in which the provider launches no machines) and spot reclaims.
package cloud

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/fleet/capacity"
)

const (
	// bootSpread is how far a boot time may be from its mean, as a fraction.
	bootSpread = 0.1
	// cooldown is how long the autoscaler ignores the requested count after it has scaled the group.
	cooldown = 15 * time.Second
	never    = time.Duration(math.MaxInt64)
)

// Machine is a cloud instance. It is paid for from its launch to its termination.
type Machine struct {
	ID string
	// Slot is the machine's position in the pool's topology.
	Slot   int
	Joined bool
	// GoneAt is when the machine will be reclaimed, or zero if it has no spot notice.
	GoneAt  time.Duration
	readyAt time.Duration
}

// Cluster is the simulated cluster that a group's machines join and leave.
type Cluster interface {
	// Join adds a machine that has booted.
	Join(*Group, *Machine)
	// Notify delivers a spot notice for a joined machine.
	Notify(*Machine)
	// Leave removes a joined machine that was terminated.
	Leave(*Machine)
	// Empty reports whether a node has no allocation, not even an idle lane.
	Empty(*Machine) bool
}

// Group keeps a desired number of machines, and replaces those that it loses.
type Group struct {
	Pool     capacity.Pool
	market   config.Market
	cluster  Cluster
	machines []*Machine
	desired  int
	launched int

	// outageRand draws the times of reclaims and stock-outs. It is separate from scalingRand, which draws boot times
	// and the nodes to terminate, so that outages do not depend on scaling decisions.
	outageRand, scalingRand   *rand.Rand
	nextReclaim, nextStockout time.Duration
	stockoutEnd, cooldownEnd  time.Duration
}

// NewGroup returns a group that starts with the given initial number of machines, all already joined.
func NewGroup(p capacity.Pool, m config.Market, c Cluster, initial int, seed uint64) *Group {
	nameHash := fnv.New64()
	nameHash.Write([]byte(p.Name))
	m.Boot = cmp.Or(m.Boot, p.Boot)
	if !p.Spot {
		m.ReclaimMean = 0
	}
	g := &Group{
		Pool: p, market: m, cluster: c, desired: initial,
		outageRand: rand.New(rand.NewPCG(seed, nameHash.Sum64())), scalingRand: rand.New(rand.NewPCG(^seed, nameHash.Sum64())),
	}
	g.nextReclaim = g.drawNextOutage(0, m.ReclaimMean)
	g.nextStockout = g.drawNextOutage(0, m.StockoutMean)
	g.launch(0, 0)
	g.Advance(0)
	return g
}

// Machines lists the booting and the joined machines.
func (g *Group) Machines() []*Machine { return g.machines }

// Desired returns the group's target size, including machines that could not be launched yet.
func (g *Group) Desired() int { return g.desired }

// drawNextOutage returns a random time after now, with an exponentially distributed gap of the given mean. It returns
// never if mean is 0.
func (g *Group) drawNextOutage(now, mean time.Duration) time.Duration {
	if mean == 0 {
		return never
	}
	return now + time.Duration(g.outageRand.ExpFloat64()*float64(mean))
}

// Advance applies the stock-outs, reclaims and completed boots up to now.
func (g *Group) Advance(now time.Duration) {
	if now >= g.nextStockout {
		g.stockoutEnd = max(g.stockoutEnd, now+g.market.Stockout)
		g.nextStockout = g.drawNextOutage(now, g.market.StockoutMean)
	}
	if now >= g.nextReclaim {
		g.reclaim(now)
	}
	for _, m := range slices.Clone(g.machines) {
		switch {
		case m.GoneAt != 0 && now >= m.GoneAt:
			g.terminate(m)
		case m.GoneAt == 0 && !m.Joined && now >= m.readyAt:
			m.Joined = true
			g.cluster.Join(g, m)
		}
	}
}

// reclaim gives every machine a spot notice, and starts a stock-out.
func (g *Group) reclaim(now time.Duration) {
	g.stockoutEnd = max(g.stockoutEnd, now+g.market.Stockout)
	g.nextReclaim = g.drawNextOutage(now, g.market.ReclaimMean)
	for _, m := range g.machines {
		if m.GoneAt != 0 {
			continue
		}
		m.GoneAt = now + g.market.Notice
		if m.Joined {
			g.cluster.Notify(m)
		}
	}
}

// Scale asks for count machines, as the autoscaler does. It lowers the desired number only by terminating randomly
// chosen empty nodes, so it never cancels a launch that is waiting for a stock-out to end.
func (g *Group) Scale(now time.Duration, count int) {
	if before := g.desired; now >= g.cooldownEnd && count != before {
		g.desired = max(g.desired, count)
		empty := slices.DeleteFunc(slices.Clone(g.machines), func(m *Machine) bool { return !m.Joined || m.GoneAt != 0 || !g.cluster.Empty(m) })
		for _, i := range g.scalingRand.Perm(len(empty))[:min(len(empty), g.desired-count)] {
			g.terminate(empty[i])
			g.desired--
		}
		if g.desired != before {
			g.cooldownEnd = now + cooldown
		}
	}
	if now >= g.stockoutEnd {
		g.launch(now, g.market.Boot)
	}
}

// launch starts machines in the lowest free slots until the group has its desired size. boot is their mean boot time.
// g.machines stays sorted by slot.
func (g *Group) launch(now, boot time.Duration) {
	for slot := 0; len(g.machines) < g.desired; slot++ {
		if slot < len(g.machines) && g.machines[slot].Slot == slot {
			continue
		}
		bootTime := time.Duration(float64(boot) * (1 + bootSpread*(2*g.scalingRand.Float64()-1)))
		g.machines = slices.Insert(g.machines, slot, &Machine{ID: fmt.Sprintf("%s#%d", g.Pool.Name, g.launched), Slot: slot, readyAt: now + bootTime})
		g.launched++
	}
}

func (g *Group) terminate(m *Machine) {
	g.machines = slices.DeleteFunc(g.machines, func(o *Machine) bool { return o == m })
	if m.Joined {
		g.cluster.Leave(m)
	}
}

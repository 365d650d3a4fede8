// Package cloud simulates a provider's instance group behind the Nomad Autoscaler, with
// boot delays, stock-outs and spot reclaims.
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
	// cooldown is how long the autoscaler ignores the count after it has acted.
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
	Join(*Group, *Machine)
	Notify(*Machine)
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

	// Outages have their own random stream, so they do not depend on scaling decisions.
	outages, chance           *rand.Rand
	nextReclaim, nextStockout time.Duration
	restocked, cooled         time.Duration
}

// NewGroup returns a group in which initial machines have already joined.
func NewGroup(p capacity.Pool, m config.Market, c Cluster, initial int, seed uint64) *Group {
	name := fnv.New64()
	name.Write([]byte(p.Name))
	m.Boot = cmp.Or(m.Boot, p.Boot)
	if !p.Spot {
		m.ReclaimMean = 0
	}
	g := &Group{
		Pool: p, market: m, cluster: c, desired: initial,
		outages: rand.New(rand.NewPCG(seed, name.Sum64())), chance: rand.New(rand.NewPCG(^seed, name.Sum64())),
	}
	g.nextReclaim = g.after(0, m.ReclaimMean)
	g.nextStockout = g.after(0, m.StockoutMean)
	g.launch(0, 0)
	g.Advance(0)
	return g
}

// Machines lists the booting and the joined machines.
func (g *Group) Machines() []*Machine { return g.machines }

// Desired returns the group's target size, including machines that could not be launched yet.
func (g *Group) Desired() int { return g.desired }

func (g *Group) after(now, mean time.Duration) time.Duration {
	if mean == 0 {
		return never
	}
	return now + time.Duration(g.outages.ExpFloat64()*float64(mean))
}

// Advance applies the stock-outs, reclaims and completed boots up to now.
func (g *Group) Advance(now time.Duration) {
	if now >= g.nextStockout {
		g.restocked = max(g.restocked, now+g.market.Stockout)
		g.nextStockout = g.after(now, g.market.StockoutMean)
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

func (g *Group) reclaim(now time.Duration) {
	g.restocked = max(g.restocked, now+g.market.Stockout)
	g.nextReclaim = g.after(now, g.market.ReclaimMean)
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

// Scale sets the group's size as the autoscaler does. It lowers the desired number only by terminating randomly
// chosen empty nodes, so a launch that is still unfilled is not cancelled.
func (g *Group) Scale(now time.Duration, count int) {
	if before := g.desired; now >= g.cooled && count != before {
		g.desired = max(g.desired, count)
		empty := slices.DeleteFunc(slices.Clone(g.machines), func(m *Machine) bool { return !m.Joined || m.GoneAt != 0 || !g.cluster.Empty(m) })
		for _, i := range g.chance.Perm(len(empty))[:min(len(empty), g.desired-count)] {
			g.terminate(empty[i])
			g.desired--
		}
		if g.desired != before {
			g.cooled = now + cooldown
		}
	}
	if now >= g.restocked {
		g.launch(now, g.market.Boot)
	}
}

// launch fills the lowest free slots. The machines stay sorted by slot.
func (g *Group) launch(now, boot time.Duration) {
	for slot := 0; len(g.machines) < g.desired; slot++ {
		if slot < len(g.machines) && g.machines[slot].Slot == slot {
			continue
		}
		took := time.Duration(float64(boot) * (1 + bootSpread*(2*g.chance.Float64()-1)))
		g.machines = slices.Insert(g.machines, slot, &Machine{ID: fmt.Sprintf("%s#%d", g.Pool.Name, g.launched), Slot: slot, readyAt: now + took})
		g.launched++
	}
}

func (g *Group) terminate(m *Machine) {
	g.machines = slices.DeleteFunc(g.machines, func(o *Machine) bool { return o == m })
	if m.Joined {
		g.cluster.Leave(m)
	}
}

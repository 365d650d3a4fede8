package preempt

import (
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/stage/place"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// victimBoundMemo caches victimBound for a whole decision. That is safe because starts and stops can only lower a
// bound. victimBoundMemory keeps the bounds' allocations between decisions.
var (
	victimBoundMemory = state.NewMemoMap[*state.Tier, *preemption.Bound](state.UntilNodes)
	victimBoundMemo   = state.NewMemoMap[*state.Tier, *preemption.Bound](state.UntilEvent)
)

// victimBound returns an upper bound on the GPUs that a tier could get by preemption now.
func victimBound(e *state.Engine, t *state.Tier) *preemption.Bound {
	return victimBoundMemo.Get(e, t, func() *preemption.Bound {
		b := victimBoundMemory.Get(e, t, func() *preemption.Bound { return new(preemption.Bound) })
		e.Selector.ComputeBound(b, func(yield func(*preemption.Holding) bool) {
			for g := range state.LowerGroups(t, e.Tiers) {
				for _, r := range g.Runs {
					if !preemptible(e, r, t) {
						continue
					}
					for _, s := range r.Seats {
						if s != nil && !yield(&s.Holding) {
							return
						}
					}
				}
			}
		})
		return b
	})
}

func preemptible(e *state.Engine, r *state.Run, by *state.Tier) bool {
	return r.Stop == nil && !protect.ProtectedFrom(r, by, e.Now.UnixNano())
}

// clearableDomains returns a function that lists the domains in which a tier's victims might free enough GPUs for a size.
func clearableDomains(e *state.Engine, t *state.Tier, size *placement.Size) func(model string) []*cluster.Domain {
	if e.Cache.Off {
		return func(model string) []*cluster.Domain { return e.Shapes.UsableDomains(size, model) }
	}
	b := victimBound(e, t)
	return func(model string) []*cluster.Domain { return e.Selector.Clearable(b, *size, model) }
}

// anyVictims reports whether a class's tier may preempt any run that no min_share protects.
func anyVictims(e *state.Engine, class *state.ShapeClass) bool {
	sizes := class.Shape.Sizes
	widest := max(sizes[0].GPUs(), sizes[min(1, len(sizes)-1)].GPUs())
	pools := preemptibleGPUs(e, class.Tier)
	for i, p := range pools {
		if (i == 0 || p.Tier != pools[i-1].Tier) && entitlement.Of(e).Surplus(p.Tier, widest) > 0 {
			return true
		}
	}
	return false
}

// hasVictims reports whether preempting the runs that the eviction rules allow might free enough GPUs for a size.
// Only a false result is certain.
func hasVictims(e *state.Engine, rules *place.EvictionRules, size *placement.Size) bool {
	if e.Cache.Off || e.Config.Policy.NoPreemption {
		return e.Cache.Off
	}
	gpus := 0
	fragments := size.Require >= 0
	for _, p := range preemptibleGPUs(e, rules.Tier) {
		if entitlement.Of(e).Surplus(p.Tier, size.GPUs()) > 0 && rules.MayPreemptIn(p.Pool, size) {
			gpus += p.gpus
			fragments = fragments || p.Pool.Width < size.PerNode
		}
	}
	if gpus == 0 {
		return false
	}
	if gpus < min(size.GPUs(), manyGPUs) {
		if own, others := place.FreeGPUs(e, rules, size); gpus+own+others < size.GPUs() {
			return false
		}
	}
	return !fragments || victimBound(e, rules.Tier).MayFree(*size)
}

// manyGPUs is the count at which preemptibleGPUs stops counting a pool. It stands for any larger number.
const manyGPUs = 64

type poolGPUs struct {
	*state.RunGroup
	gpus int
}

var preemptibleMemo = state.NewMemoMap[*state.Tier, []poolGPUs](state.UntilReservation)

// preemptibleGPUs counts, by pool, the unreserved GPUs that a tier may preempt now.
func preemptibleGPUs(e *state.Engine, t *state.Tier) []poolGPUs {
	return preemptibleMemo.Get(e, t, func() (out []poolGPUs) {
		for g := range state.LowerGroups(t, e.Tiers) {
			gpus := 0
			for i := 0; i < len(g.Runs) && gpus < manyGPUs; i++ {
				if r := g.Runs[i]; preemptible(e, r, t) {
					gpus += r.UnreservedGPUs(e.Calendar)
				}
			}
			if gpus > 0 {
				out = append(out, poolGPUs{g, gpus})
			}
		}
		return out
	})
}

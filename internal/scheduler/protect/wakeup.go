package protect

import (
	"github.com/gangd/gangd/internal/scheduler/shape"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// AddProtectionEnds adds to wakeup the times at which a tier's blocked gangs get more possible victims. reclaims is
// set if those gangs may also reclaim guaranteed GPUs. If onlyShape is not nil, gangs of other shapes are ignored.
func AddProtectionEnds(wakeup *state.Wakeup, e *state.Engine, t *state.Tier, reclaims bool, onlyShape *shape.Shape) {
	if e.Config.Policy.NoPreemption || len(t.Preempts) == 0 && !reclaims {
		return
	}
	wakeup.Add(e.Plans.NextPreemption(e.Config.PlansPerMinute))
	add := func(runs []*state.Run) {
		for _, r := range runs {
			if r.Stop == nil && r.Protection.Until > wakeup.Now.UnixNano() {
				keepsLanes := onlyShape == nil || onlyShape.LoadMatters && onlyShape.Uses(r.Shape.Pool(&r.Size))
				wakeup.Add(e.TimeAt(ProtectedUntil(r, t, false)))
				wakeup.Add(e.TimeAt(ProtectedUntil(r, t, keepsLanes)))
			}
		}
	}
	for i := 0; e.Config.ConfirmsStarts && i < len(e.Runs.ByEnd); i++ {
		if r := e.Runs.ByEnd[i]; r.Unconfirmed && r.Stop == nil && (reclaims || t.Outranks(r)) {
			wakeup.Add(StartProtectedUntil(r, t))
		}
	}
	if reclaims {
		add(e.Runs.ByEnd)
		return
	}
	for g := range state.LowerGroups(t, e.Tiers) {
		add(g.Protected(wakeup.Now))
	}
}

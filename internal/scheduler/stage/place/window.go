package place

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// avoidMaintenance moves a start to nodes whose next maintenance window is later, if only a guess says that the gang
// ends in time. The gang stays if it has no equally good replacement, or else a window next month would keep GPUs idle
// until then.
func (c *Chooser) avoidMaintenance(placed *placement.Result) *placement.Result {
	e := c.Engine
	if len(e.Windows.Planned) == 0 || c.Phase == state.ByWindow || e.Config.Policy.Checkpoints(c.Gang.Spec) {
		return placed
	}
	latestEnd := reservation.After(e.Now.UnixNano(), contract.UnestimatedRun(c.Gang.Spec))
	for avoided := e.Now.UnixNano(); ; {
		next := reservation.Never
		for _, h := range e.Calendar.HoldsOf(placed.Members) {
			next = min(next, h.Timeline.NextMaintenance())
		}
		if next <= avoided || next >= latestEnd {
			return placed
		}
		avoided = next
		placed = c.moveOff(placed, func(tl *reservation.Timeline) bool { return tl.NextMaintenance() <= avoided })
	}
}

// heedTenantWindows moves a start onto nodes that will be reserved for the gang's tenant before the gang ends. If that
// is not possible, it moves the start off the nodes that will be reserved for others.
func (c *Chooser) heedTenantWindows(placed *placement.Result) *placement.Result {
	e := c.Engine
	if len(e.Windows.Tenants) == 0 || c.Phase == state.ByWindow {
		return placed
	}
	end := reservation.After(placed.End, c.Access.MinHold) // A gang without an estimate may run into any window.
	standing := func(tl *reservation.Timeline) reservation.Standing { return tl.StandingOf(c.Access.Tenant, end) }
	holds := e.Calendar.HoldsOf(placed.Members)

	notAdmitted := func(h reservation.Hold) bool { return standing(h.Timeline) != reservation.Admitted }
	if c.Access.Tenant != "" && slices.ContainsFunc(holds, notAdmitted) {
		reserved := e.Calendar.NodesWhere(func(tl *reservation.Timeline) bool { return standing(tl) == reservation.Admitted })
		onReserved := onAnyLanes(placed)
		onReserved.Avoid = e.Placer.RelaxAvoid(onReserved.Request).Avoid
		onReserved.Within = append(slices.Clone(onReserved.Within), reserved)
		if e.Placer.Fits(onReserved.Request, cluster.Free) {
			if other := c.replacement(placed, onReserved); other != nil {
				return other
			}
		}
	}
	return c.moveOff(placed, func(tl *reservation.Timeline) bool { return standing(tl) == reservation.Excluded })
}

// moveOff returns a replacement for placed that uses no matching node with a window, or else placed.
func (c *Chooser) moveOff(placed *placement.Result, match func(*reservation.Timeline) bool) *placement.Result {
	e := c.Engine
	if !slices.ContainsFunc(e.Calendar.HoldsOf(placed.Members), func(h reservation.Hold) bool { return match(h.Timeline) }) {
		return placed
	}
	defer e.Cluster.Rollback(e.Cluster.Mark())
	e.Calendar.HideWindowsWhere(match)
	return cmp.Or(c.replacement(placed, onAnyLanes(placed)), placed)
}

// onAnyLanes returns a placement's size on the same GPU model, without a restriction to warm or parked lanes.
func onAnyLanes(placed *placement.Result) placement.Size {
	size := placed.Size
	size.GPU = placed.GPU
	size.Warm = ""
	size.Parked = false
	return size
}

// replacement returns a placement at a size that can replace placed without a longer startup, an eviction of weights
// or a wider topology. It returns nil if there is none.
func (c *Chooser) replacement(placed *placement.Result, size placement.Size) *placement.Result {
	e := c.Engine
	other, _ := c.fitWith(c.Timing, size)
	if other == nil || e.Placer.LevelOf(other.Members) < min(size.Narrowest, e.Placer.LevelOf(placed.Members)) {
		return nil
	}
	holds := e.Calendar.HoldsOf(other.Members)
	before := e.Calendar.HoldsOf(placed.Members)
	if c.Gang.Download(holds) > c.Gang.Download(before) {
		return nil
	}
	if c.Gang.Shape.LoadMatters && (c.Gang.LaneSetup(holds, e.Now) > c.Gang.LaneSetup(before, e.Now) || closesOtherLanes(holds, c.Gang.Shape.Lane)) {
		return nil
	}
	other.Size = placed.Size
	other.Size.Warm = ""
	other.Size.Parked = false
	return other
}

// closesOtherLanes reports whether a start on these GPUs would drop the weights of another model. Unlike
// EvictionRules.evicts, it may be called within a cluster trial.
func closesOtherLanes(holds []reservation.Hold, lane string) bool {
	return slices.ContainsFunc(holds, func(h reservation.Hold) bool {
		return slices.ContainsFunc(h.Timeline.Node.Loaded(), func(s cluster.WarmSet) bool {
			return s.GPUs&h.GPUs != 0 && s.Model != lane && gang.KeepsWeights(s.Model)
		})
	})
}

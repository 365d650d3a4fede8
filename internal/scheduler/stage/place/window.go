package place

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/state"
)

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
	anyLanes := placed.Size
	anyLanes.GPU = placed.GPU
	anyLanes.Warm = ""
	anyLanes.Parked = false

	notAdmitted := func(h reservation.Hold) bool { return standing(h.Timeline) != reservation.Admitted }
	if c.Access.Tenant != "" && slices.ContainsFunc(holds, notAdmitted) {
		reserved := e.Calendar.NodesWhere(func(tl *reservation.Timeline) bool { return standing(tl) == reservation.Admitted })
		onReserved := anyLanes
		onReserved.Avoid = e.Placer.RelaxAvoid(anyLanes.Request).Avoid
		onReserved.Within = append(slices.Clone(anyLanes.Within), reserved)
		if e.Placer.Fits(onReserved.Request, cluster.Free) {
			if other := c.replacement(placed, onReserved); other != nil {
				return other
			}
		}
	}

	excluded := func(tl *reservation.Timeline) bool { return standing(tl) == reservation.Excluded }
	if !slices.ContainsFunc(holds, func(h reservation.Hold) bool { return excluded(h.Timeline) }) {
		return placed
	}
	defer e.Cluster.Rollback(e.Cluster.Mark())
	e.Calendar.HideWindowsWhere(excluded)
	return cmp.Or(c.replacement(placed, anyLanes), placed)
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

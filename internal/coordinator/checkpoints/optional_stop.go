package checkpoints

import (
	"slices"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// optional reports whether a stop is a move or a reclaim for fair share. Neither is worth losing unsaved work.
func (k *Manager) optional(g *tracked, d scheduler.Stop) bool {
	by := k.gangs.Get(d.For)
	return d.Mode == scheduler.Graceful && (d.Cause == scheduler.Moved || by != nil && by.Tier() == g.Tier() && !k.guaranteed(by))
}

// guaranteed reports whether a queued gang fits the unused guarantee of its tenant or organization.
func (k *Manager) guaranteed(g *gangs.Gang) bool {
	shares := k.engine.Shares(k.step.Now())
	for _, t := range shares.Tenants {
		if t.Name == g.Tenant() {
			return t.Running+g.SmallestSize() <= t.Guaranteed || slices.ContainsFunc(shares.Organizations, func(o gang.TenantShare) bool {
				return o.Name == t.Organization && o.Running+g.SmallestSize() <= o.Guaranteed
			})
		}
	}
	return false
}

// failedSaveShare is the fraction of its run time that an attempt's saves count as after a failed optional stop. That
// extends its minimum run, so that the engine chooses another victim. The next checkpoint corrects it.
const failedSaveShare = 50

// callOffOverdue gives up an optional stop that another gang has awaited in vain. A save that makes progress gets MaxLastSave more.
func (k *Manager) callOffOverdue(g *tracked) {
	if !g.grace.is(gracePatient) || g.grace.stop.For == "" {
		return
	}
	d, now := g.grace.stop, k.step.Now()
	if now.Before(d.By) || g.saving != nil && g.saving.hold && now.Before(d.By.Add(MaxLastSave)) {
		return
	}
	k.step.Note("calling off a stop, because the gang has not saved", "gang", g.ID(), "cause", d.Cause, "for", d.For)
	k.CancelStop(g.Gang)
	if k.engine.Rules().MinRun == 0 {
		k.report(g.Gang, max(g.SaveCost(), now.Sub(g.RunBegan())/failedSaveShare))
	}
	k.stopper.CallOff(d)
}

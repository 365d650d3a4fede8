package health

import (
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const (
	// UnconfirmedTTL is how long one tenant's wrong results keep a GPU in quarantine.
	UnconfirmedTTL = time.Hour
	// ConfirmedTTL is how long a quarantine lasts after its latest confirmation. It is also how long another tenant's
	// gang can confirm a quarantine that has expired.
	ConfirmedTTL = 24 * time.Hour
	// renewEvery limits the writes for a health check that keeps failing.
	renewEvery = time.Hour

	// One tenant's wrong results can keep at most tenantGPUs in quarantine, or tenantPercent of the cluster if that is more.
	tenantGPUs    = 2
	tenantPercent = 1
)

// WrongResults decides whether to quarantine the GPUs that computed a gang's wrong results, and reports whether they
// are now quarantined. It quarantines all or none, because any of them may be the faulty one.
func (j *Judge) WrongResults(g *gangs.Gang, uuids []string, why string) bool {
	verdicts := j.verdicts(g, uuids, why)
	if !j.withinTenantLimit(g.Tenant(), verdicts) {
		return j.refuse(g, uuids, "the tenant's gangs have quarantined their share of GPUs")
	}
	if len(verdicts) > 0 && !j.permits(uuids) {
		j.refusedUntil = j.step.Now().Add(UnconfirmedTTL)
		return j.refuse(g, uuids, "the health circuit breaker is open")
	}
	undo := j.try(verdicts)
	if j.step.Deciding() && !j.fits(g) { // before that, the nodes are unknown, and reviewQuarantines decides later
		undo()
		return j.refuse(g, uuids, "the gang would not fit on the remaining GPUs")
	}
	for _, q := range verdicts {
		j.step.Log("GPU quarantined", "gpu", q.UUID, "gang", q.Gang, "until", time.UnixMilli(q.Until).UTC(), "why", q.Why)
	}
	return true
}

// verdicts returns the quarantines that a gang's wrong results would start or confirm.
func (j *Judge) verdicts(g *gangs.Gang, uuids []string, why string) (out []gang.Quarantine) {
	for _, uuid := range uuids {
		q := j.record(uuid, gang.Quarantine{Why: why, Gang: g.ID(), Attempt: g.Attempt(), Tenant: g.Tenant(), Until: j.after(UnconfirmedTTL)})
		earlier, current := j.quarantines.Get(uuid)
		if current {
			q.Since = earlier.Since // Since identifies the quarantine to its health check
		} else {
			earlier = j.expired[uuid]
		}
		if earlier.Unconfirmed() && earlier.Tenant != "" && earlier.Tenant != q.Tenant {
			q.ConfirmedBy = gang.ConfirmedByTenant
			q.Until = j.after(ConfirmedTTL)
		} else if current {
			continue
		}
		out = append(out, q)
	}
	return out
}

func (j *Judge) withinTenantLimit(tenant string, added []gang.Quarantine) bool {
	if !slices.ContainsFunc(added, chargedToTenant) {
		return true
	}
	count := 0
	for _, q := range slices.Concat(j.quarantines.Unordered(), added) {
		if chargedToTenant(q) && q.Tenant == tenant {
			count++
		}
	}
	return count <= max(tenantGPUs, j.engine.Cluster().GPUs(cluster.Total)*tenantPercent/100)
}

// chargedToTenant reports whether a quarantine counts against its tenant's limit. One that a
// health check has confirmed still does, because a broken check confirms everything.
func chargedToTenant(q gang.Quarantine) bool {
	return q.Inferred() && q.ConfirmedBy != gang.ConfirmedByTenant
}

// try applies quarantines, and returns a function that reverts them within the same step.
func (j *Judge) try(verdicts []gang.Quarantine) (undo func()) {
	var uuids []string
	var replaced []gang.Quarantine
	for _, q := range verdicts {
		if old, exists := j.quarantines.Get(q.UUID); exists {
			replaced = append(replaced, old)
		}
		j.quarantines.Put(q.UUID, q)
		uuids = append(uuids, q.UUID)
	}
	j.nodes.Refresh(uuids)
	return func() {
		for _, uuid := range uuids {
			j.quarantines.Delete(uuid)
		}
		for _, old := range replaced {
			j.quarantines.Put(old.UUID, old)
		}
		j.nodes.Refresh(uuids)
	}
}

// refuse logs why GPUs stay in service, and returns false.
func (j *Judge) refuse(g *gangs.Gang, uuids []string, why string) bool {
	j.step.Log("GPUs with wrong results stay in service", "gpus", uuids, "gang", g.ID(), "why", why)
	return false
}

// ProgramBlamed ends the quarantines that are based only on the results of a gang whose program has proved to be
// faulty. The GPUs need no required check: if that check were broken, each such gang would take more GPUs out of
// service.
func (j *Judge) ProgramBlamed(id gang.ID) {
	for uuid, q := range j.quarantines.All() {
		if q.Gang == id && basedOnResults(q) {
			j.quarantines.Delete(uuid)
			j.nodes.Refresh([]string{uuid})
		}
	}
}

// basedOnResults reports whether programs' results are the only evidence for a quarantine.
func basedOnResults(q gang.Quarantine) bool {
	return q.Inferred() && q.ConfirmedBy != gang.ConfirmedByCheck
}

// Confirm records that a GPU has failed the health check for its quarantine that began at since.
func (j *Judge) Confirm(uuid string, since int64) {
	q, _ := j.quarantines.Get(uuid)
	if !q.Inferred() || q.Since != since {
		return
	}
	if q.ConfirmedBy != gang.ConfirmedByCheck {
		j.step.Log("health check confirmed a quarantine", "gpu", uuid)
	} else if q.Until > j.after(ConfirmedTTL-renewEvery) {
		return
	}
	q.ConfirmedBy = gang.ConfirmedByCheck
	q.Until = j.after(ConfirmedTTL)
	j.quarantines.Put(uuid, q)
}

// reviewQuarantines ends the quarantines that have expired, and those that keep their own gang from running.
func (j *Judge) reviewQuarantines() {
	maps.DeleteFunc(j.expired, func(_ string, q gang.Quarantine) bool { return q.Until <= j.after(-ConfirmedTTL) })
	for uuid, q := range j.quarantines.All() {
		switch {
		case q.Inferred() && q.Until <= gang.Millis(j.step.Now()):
			j.step.Log("GPU quarantine expired", "gpu", uuid, "was", q.Why)
			j.step.Reserve()
			j.quarantines.Delete(uuid)
			j.gate.afterQuarantine(q, j.step.Now())
			j.nodes.Refresh([]string{uuid})
			if q.Unconfirmed() {
				j.expired[uuid] = q
			}
		case basedOnResults(q) && j.cannotRun(q.Gang):
			j.step.Log("GPU released from quarantine because its gang does not fit without it", "gpu", uuid, "gang", q.Gang)
			j.step.Reserve()
			j.quarantines.Delete(uuid) // a required check would keep the gang waiting
			j.nodes.Refresh([]string{uuid})
		}
	}
}

// cannotRun reports whether a gang is queued, and does not fit on the GPUs that are in service.
func (j *Judge) cannotRun(id gang.ID) bool {
	g := j.gangs.Get(id)
	return j.step.Deciding() && g != nil && g.State() == gang.Queued && !j.fits(g)
}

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
	// renewEvery is how often a health check that keeps failing extends its quarantine. It limits the writes to Consul.
	renewEvery = time.Hour

	// One tenant's wrong results can keep at most tenantGPUs in quarantine, or tenantPercent of the cluster if that is more.
	tenantGPUs    = 2
	tenantPercent = 1
)

// HandleWrongResults decides whether to quarantine the GPUs that computed a gang's wrong results, and reports whether
// they are now quarantined. It quarantines all or none, because any of them may be the faulty one.
func (j *Judge) HandleWrongResults(g *gangs.Gang, uuids []string, why string) bool {
	proposed := j.proposedQuarantines(g, uuids, why)
	if !j.withinTenantLimit(g.Tenant(), proposed) {
		return j.refuse(g, uuids, "the tenant's gangs have quarantined their share of GPUs")
	}
	if len(proposed) > 0 && !j.permits(uuids) {
		j.refusedUntil = j.step.Now().Add(UnconfirmedTTL)
		return j.refuse(g, uuids, "the health circuit breaker is open")
	}
	undo := j.applyTentatively(proposed)
	if j.step.Deciding() && !j.fits(g) { // while the leader reconciles, the nodes are unknown, so reviewQuarantines decides later
		undo()
		return j.refuse(g, uuids, "the gang would not fit on the remaining GPUs")
	}
	for _, q := range proposed {
		j.step.Log("GPU quarantined", "gpu", q.UUID, "gang", q.Gang, "until", time.UnixMilli(q.Until).UTC(), "why", q.Why)
	}
	return true
}

// proposedQuarantines returns the quarantines that a gang's wrong results would start or confirm.
func (j *Judge) proposedQuarantines(g *gangs.Gang, uuids []string, why string) (out []gang.Quarantine) {
	for _, uuid := range uuids {
		q := j.newQuarantine(uuid, gang.Quarantine{Why: why, Gang: g.ID(), Attempt: g.Attempt(), Tenant: g.Tenant(), Until: j.millisAfter(UnconfirmedTTL)})
		earlier, current := j.quarantines.Get(uuid)
		if current {
			q.Since = earlier.Since // keep Since, by which a health check identifies the quarantine
		} else {
			earlier = j.expired[uuid]
		}
		if earlier.Unconfirmed() && earlier.Tenant != "" && earlier.Tenant != q.Tenant {
			q.ConfirmedBy = gang.ConfirmedByTenant
			q.Until = j.millisAfter(ConfirmedTTL)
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

// chargedToTenant reports whether a quarantine counts against its tenant's limit. It still counts after a health
// check has confirmed it, because a broken check confirms everything.
func chargedToTenant(q gang.Quarantine) bool {
	return q.Inferred() && q.ConfirmedBy != gang.ConfirmedByTenant
}

// applyTentatively applies quarantines, and returns a function that reverts them within the same step.
func (j *Judge) applyTentatively(proposed []gang.Quarantine) (undo func()) {
	var uuids []string
	var replaced []gang.Quarantine
	for _, q := range proposed {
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

// BlameProgram records that a gang's program has proved to be faulty. It ends the quarantines that are attributed to
// that gang's results, unless a health check has confirmed them. It releases the GPUs without a required check. If
// that check were broken, each faulty program would otherwise take more GPUs out of service.
func (j *Judge) BlameProgram(id gang.ID) {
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

// ConfirmQuarantine records that a GPU has failed the health check for its quarantine that began at since.
func (j *Judge) ConfirmQuarantine(uuid string, since int64) {
	q, _ := j.quarantines.Get(uuid)
	if !q.Inferred() || q.Since != since {
		return
	}
	if q.ConfirmedBy != gang.ConfirmedByCheck {
		j.step.Log("health check confirmed a quarantine", "gpu", uuid)
	} else if q.Until > j.millisAfter(ConfirmedTTL-renewEvery) {
		return
	}
	q.ConfirmedBy = gang.ConfirmedByCheck
	q.Until = j.millisAfter(ConfirmedTTL)
	j.quarantines.Put(uuid, q)
}

// reviewQuarantines ends the quarantines that have expired, and those that keep their own gang from running.
func (j *Judge) reviewQuarantines() {
	maps.DeleteFunc(j.expired, func(_ string, q gang.Quarantine) bool { return q.Until <= j.millisAfter(-ConfirmedTTL) })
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
			j.quarantines.Delete(uuid) // require no check, which would keep the gang waiting
			j.nodes.Refresh([]string{uuid})
		}
	}
}

// cannotRun reports whether a gang is queued, and does not fit on the GPUs that are in service.
func (j *Judge) cannotRun(id gang.ID) bool {
	g := j.gangs.Get(id)
	return j.step.Deciding() && g != nil && g.State() == gang.Queued && !j.fits(g)
}

package admit

import (
	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Check validates a gang against the idle, healthy cluster and its quotas, and returns it as a Pending without
// queueing it. The error is a *gang.RefusedError.
func Check(q *state.Queue, g contract.Gang, t *state.Tier, tenant *fairshare.Account) (*state.Pending, error) {
	s, err := q.Shapes.Of(g)
	if err != nil {
		return nil, err
	}
	pending := &state.Pending{Gang: g, Tier: t, Tenant: tenant, Estimate: contract.EstimateOf(g.Spec, g.Done)}
	pending.SetShape(s)
	if quota := tenant.MaxGPUs; quota > 0 && !g.Accepted && pending.FewestGPUs() > quota {
		return nil, gang.OverQuota.Refuse("gpus", "%d requested, but tenant %q has a quota of %d (max_gpus)", pending.FewestGPUs(), g.Spec.Tenant, quota)
	}
	if org := tenant.Parent(); org != nil && org.MaxGPUs > 0 && !g.Accepted && pending.FewestGPUs() > org.MaxGPUs {
		return nil, gang.OverQuota.Refuse("gpus", "%d requested, but organization %q has a quota of %d; an operator can change max_gpus in its organization block",
			pending.FewestGPUs(), org.Name, org.MaxGPUs)
	}
	return pending, nil
}

// WaitsForGPUs reports whether a gang waits only for its quota, or for GPUs that the idle cluster would have.
func WaitsForGPUs(e *state.Engine, pending *state.Pending) bool {
	return !pending.Suspended() && pending.Plan == nil && !backsOff(e, pending) && !e.Unrunnable(pending.Shape)
}

// Runnable reports whether a pass considers the gang.
func Runnable(e *state.Engine, pending *state.Pending) bool {
	return WaitsForGPUs(e, pending) && (!OverQuota(pending) || mayFreeQuota(e, pending))
}

// Blocked reports whether a gang waited for GPUs in the last decision, rather than for its quota.
func Blocked(e *state.Engine, pending *state.Pending) bool {
	return Runnable(e, pending) && (pending.Reservation != nil || !OverQuota(pending))
}

// DeferralCode returns the wait code of a gang that waits for something other than free GPUs, and therefore blocks no
// other gang. It returns "" for other gangs.
func DeferralCode(e *state.Engine, pending *state.Pending) client.WaitCode {
	switch {
	case pending.Held:
		return client.WaitHeld
	case pending.AwaitsUpload():
		return client.WaitUploading
	case pending.Plan != nil: // This precedes the quota check, because the plan already counts against the quota.
		return client.WaitVictims
	case OverQuota(pending):
		return client.WaitQuota
	case backsOff(e, pending):
		return client.WaitBackoff
	}
	return ""
}

// ExplainUploading describes the wait code uploading.
func ExplainUploading(pending *state.Pending) string {
	if pending.AwaitsUpload() {
		return "waiting for the upload of its checkpoint"
	}
	return "waiting for its previous nodes, or for the upload of its checkpoint"
}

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
	w := &state.Pending{Gang: g, Tier: t, Tenant: tenant, Estimate: contract.EstimateOf(g.Spec, g.Done)}
	w.SetShape(s)
	if quota := tenant.MaxGPUs; quota > 0 && !g.Accepted && w.FewestGPUs() > quota {
		return nil, gang.OverQuota.Refuse("gpus", "%d requested, but tenant %q has a quota of %d (max_gpus)", w.FewestGPUs(), g.Spec.Tenant, quota)
	}
	if org := tenant.Parent(); org != nil && org.MaxGPUs > 0 && !g.Accepted && w.FewestGPUs() > org.MaxGPUs {
		return nil, gang.OverQuota.Refuse("gpus", "%d requested, but organization %q has a quota of %d; an operator can change max_gpus in its organization block",
			w.FewestGPUs(), org.Name, org.MaxGPUs)
	}
	return w, nil
}

// WaitsForGPUs reports whether a gang waits only for its quota, or for GPUs that the idle cluster would have.
func WaitsForGPUs(e *state.Engine, w *state.Pending) bool {
	return !w.Suspended() && w.Plan == nil && !backsOff(e, w) && !e.Stuck(w.Shape)
}

// Runnable reports whether a pass considers the gang.
func Runnable(e *state.Engine, w *state.Pending) bool {
	return WaitsForGPUs(e, w) && (!OverQuota(w) || mayFreeQuota(e, w))
}

// Blocked reports whether a gang waited for GPUs in the last decision, rather than for its quota.
func Blocked(e *state.Engine, w *state.Pending) bool {
	return Runnable(e, w) && (w.Reservation != nil || !OverQuota(w))
}

// DeferralCode returns the wait code of a gang that waits for something other than free GPUs, and therefore blocks no
// other gang. It returns "" for other gangs.
func Deferred(e *state.Engine, w *state.Pending) client.WaitCode {
	switch {
	case w.Held:
		return client.WaitHeld
	case w.AwaitsUpload():
		return client.WaitUploading
	case w.Plan != nil: // This precedes the quota check, because the plan already counts against the quota.
		return client.WaitVictims
	case OverQuota(w):
		return client.WaitQuota
	case backsOff(e, w):
		return client.WaitBackoff
	}
	return ""
}

// ExplainUploading describes the wait code uploading.
func ExplainUploading(w *state.Pending) string {
	if w.AwaitsUpload() {
		return "waiting for the upload of its checkpoint"
	}
	return "waiting for its previous nodes, or for the upload of its checkpoint"
}

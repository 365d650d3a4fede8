package explain

import (
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/entitlement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// runningBlocker describes the run that keeps a gang from its reserved GPUs longest. For a gang without a
// reservation, it uses the reservation of the gang that it waits behind.
func (ex *Explainer) runningBlocker(pending *state.Pending) (b ganginfo.Blocker) {
	e := ex.e
	reserved := pending.Reservation
	for _, ahead := range []*state.Pending{pending.Subqueue.Class.All()[0], pending.Tier.Head} {
		if reserved == nil && ahead.Queued() && ahead.Spec.GPU == pending.Spec.GPU && pending.Wait.Code != client.WaitReserved && !e.Unrunnable(pending.Shape) {
			reserved = ahead.Reservation
		}
	}
	if reserved == nil || state.StartOf(reserved, ex.now).Sub(ex.now) < min(time.Minute, e.Config.LongWait()) {
		return b
	}
	gpus := contract.FewestGPUs(pending.Spec)
	c := protect.Claim{Engine: e, Gang: pending, GPUs: gpus, Guaranteed: entitlement.Of(e).WithinGuarantee(pending, gpus), MaxGround: protect.ByFairShare}
	c.InWindow = e.ReservedNodes(pending.Spec.Tenant) > 0
	last := ex.now
	var drawn map[*preemption.Budget]float64
	for r := range e.Runs.On(reserved.Holds) {
		v := c.Judge(r, false)
		until := r.End
		// The rules allow displacing the run now. Either it has nowhere to move, or it cannot be stopped together with
		// the other runs.
		if v.Ground != protect.NoGround && !v.From.After(ex.now) {
			if drawn == nil {
				drawn = c.DrawnBy(reserved.Holds)
			}
			v = c.JudgeWithOthers(r, drawn)
		}
		if v.Rule == ganginfo.ProtectedFairShare && !protect.MayTakeTurn(e, pending) {
			v.Rule = ganginfo.ProtectedNoTurn
		}
		if v.Ground != protect.NoGround && v.From.Before(until) {
			until = v.From
		}
		if r.Stop != nil || v.Rule == "" || until.Before(last) || until.Equal(last) && r.ID > b.ID {
			continue
		}
		last = until
		b = ganginfo.Blocker{ID: r.ID, Protection: v.Rule, Explanation: protect.Explain(v.Rule), EndsInMillis: r.End.Sub(ex.now).Milliseconds(), Guessed: r.EndIsGuessed(ex.now)}
		if v.Ground != protect.NoGround {
			b.ForMillis = max(1, v.From.Sub(ex.now).Milliseconds())
		}
	}
	return b
}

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
func (x *Explainer) runningBlocker(w *state.Pending) (b ganginfo.Blocker) {
	e := x.e
	reserved := w.Reservation
	for _, ahead := range []*state.Pending{w.Subqueue.Class.All()[0], w.Tier.Leader} {
		if reserved == nil && ahead.Queued() && ahead.Spec.GPU == w.Spec.GPU && w.Wait.Code != client.WaitReserved && !e.Stuck(w.Shape) {
			reserved = ahead.Reservation
		}
	}
	if reserved == nil || state.StartOf(reserved, x.now).Sub(x.now) < min(time.Minute, e.Config.LongWait()) {
		return b
	}
	gpus := contract.Smallest(w.Spec)
	c := protect.Claim{Engine: e, Gang: w, GPUs: gpus, Guaranteed: entitlement.Of(e).WithinGuarantee(w, gpus), UpTo: protect.ByFairShare}
	last := x.now
	var drawn map[*preemption.Budget]float64
	for r := range e.Runs.On(reserved.Holds) {
		v := c.Judge(r, false)
		until := r.End
		if v.Ground != protect.NoGround && !v.From.After(x.now) { // The rules allow displacing the run now. Either it has nowhere to move, or it cannot be stopped together with the other runs.
			if drawn == nil {
				drawn = c.DrawnBy(reserved.Holds)
			}
			v = c.WithOthers(r, drawn)
		}
		if v.Rule == ganginfo.ProtectedFairShare && !protect.ReturnsTurn(e, w) {
			v.Rule = ganginfo.ProtectedNoTurn
		}
		if v.Ground != protect.NoGround && v.From.Before(until) {
			until = v.From
		}
		if r.Stop != nil || v.Rule == "" || until.Before(last) || until.Equal(last) && r.ID > b.ID {
			continue
		}
		last = until
		b = ganginfo.Blocker{ID: r.ID, Protection: v.Rule, Explanation: protect.Explain(v.Rule), EndsInMillis: r.End.Sub(x.now).Milliseconds(), Guessed: r.Guessed(x.now)}
		if v.Ground != protect.NoGround {
			b.ForMillis = max(1, v.From.Sub(x.now).Milliseconds())
		}
	}
	return b
}

package coordinator

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

const (
	// keptInterval is how often kept gangs are checked for being archivable.
	keptInterval = 5 * time.Second
	// maxPacedLeaving paces the archiving of pipelines and cancelled gangs, which can end by the
	// thousand, so that they never exceed maxLeaving.
	maxPacedLeaving = maxLeaving / 4
)

// keptGangs holds ended gangs that stay in Consul for a pipeline, or for maxPacedLeaving.
// Their outputs do not expire, and they count against limits.queue.
type keptGangs struct {
	gangs    []*entry
	byTenant map[string]int
	checkAt  time.Time
}

func (k *keptGangs) add(g *entry) {
	if k.byTenant == nil {
		k.byTenant = make(map[string]int)
	}
	k.gangs = append(k.gangs, g)
	k.byTenant[g.rec.Tenant]++
}

// release removes and returns up to limit gangs that are no longer needed.
func (k *keptGangs) release(now time.Time, limit int, needed func(*entry) bool) (released []*entry) {
	if now.Before(k.checkAt) {
		return nil
	}
	k.checkAt = now.Add(keptInterval)
	k.gangs = slices.DeleteFunc(k.gangs, func(g *entry) bool {
		if len(released) >= limit || needed(g) {
			return false
		}
		released = append(released, g)
		if k.byTenant[g.rec.Tenant]--; k.byTenant[g.rec.Tenant] == 0 {
			delete(k.byTenant, g.rec.Tenant)
		}
		return true
	})
	return released
}

// keepNeeded sets aside the gangs that are due for the archive but must wait, and brings
// back those that no longer must.
func (r *retention) keepNeeded() {
	needed := r.gangs.pipelines.needs
	r.ended = slices.Insert(r.ended, r.leaving, r.gangs.kept.release(r.now, maxPacedLeaving-r.leaving, needed)...)
	next, end := r.leaving, max(r.leaving, len(r.ended)-max(1, r.cfg.MaxFinished))
	for _, g := range r.ended[next:end] {
		paced := g.spec.InPipeline() || g.rec.State == gang.Cancelled
		if needed(g) || paced && next >= maxPacedLeaving {
			r.gangs.kept.add(g)
		} else {
			r.ended[next] = g
			next++
		}
	}
	r.ended = slices.Delete(r.ended, next, end)
}

// recall copies an archived gang back to Consul for a new dependant.
func (r *retention) recall(s *gang.Status) {
	g := &entry{rec: s.Record, spec: new(*s.Spec), storage: storageNew}
	g.spec.Submission = nil // its idempotency key may be in use again
	r.gangs.insert(g)
	r.gangs.kept.add(g)
	r.cut() // the specification and the record share a transaction
	r.touch(g)
}

package coordinator

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

const (
	// maxRetained bounds the ended gangs that keep checkpoints, because their records stay in Consul.
	maxRetained = 1000
	// retainedInterval is how often retained checkpoints are checked for expiry.
	retainedInterval = time.Minute
)

// gangEnded retains or deletes the checkpoints of a gang that has just ended.
func (k *checkpointer) gangEnded(g *entry) {
	mayHaveSaved := len(g.rec.Saved) > 0 || g.rec.HasOwnRejected() || len(g.writing) > 0 || g.rec.Unlisted != 0
	if retention := g.spec.CheckpointRetention(g.rec.State); retention > 0 && mayHaveSaved {
		g.rec.RetainedUntil = gang.Millis(k.now.Add(retention))
		k.touch(g)
		if len(g.writing) > 0 {
			k.lookForSaved(g)
		}
		g.rec.ReinstateRejected()
	}
	k.dropSaved(g)
}

func (g *entry) resumeFrom() gang.ID {
	if g.spec.Checkpoint == nil {
		return ""
	}
	return g.spec.Checkpoint.ResumeFrom
}

// inherit gives a new gang the checkpoints that its resume_from names.
func (k *checkpointer) inherit(g *entry) error {
	id := g.resumeFrom()
	if id == "" {
		return nil
	}
	source := k.gangs.get(id)
	// Another tenant's gang gets the same answer as one that does not exist.
	owned := source != nil && source.rec.Tenant == g.rec.Tenant
	switch {
	case owned && !source.rec.State.Terminal():
		return gang.RefuseField("resume_from", "gang %s is still %s; wait until it has ended", id, source.rec.State)
	case owned && source.rec.RetainedUntil != 0 && source.rec.Unlisted != 0:
		return fmt.Errorf("the checkpoints of gang %s have not been listed yet: retry, or check the blob store: %w", id, gang.ErrNotNow)
	case !owned || source.rec.RetainedUntil <= gang.Millis(k.now) || len(source.rec.Saved) == 0:
		return gang.RefuseField("resume_from", "tenant %q has no retained checkpoint of gang %s", g.rec.Tenant, id)
	}
	g.rec.Inherit(&source.rec)
	g.resume()
	return nil
}

// expireRetained deletes retained checkpoints that have expired or exceed maxRetained, except
// those that another gang depends on. clockError is this agent's offset from the nodes' clocks.
func (k *checkpointer) expireRetained(clockError func() time.Duration) {
	if len(k.retained) == 0 || !k.deciding() || k.now.Before(k.expireAt) {
		return
	}
	k.expireAt = k.now.Add(retainedInterval)
	clockTrusted, inUse := clockError().Abs() <= maxClockError, k.inheritedFrom()
	byTenant := make(map[string][]*entry) // the earliest expiry first
	slices.SortStableFunc(k.retained, func(a, b *entry) int { return cmp.Compare(a.rec.RetainedUntil, b.rec.RetainedUntil) })
	for _, g := range slices.Clone(k.retained) {
		switch {
		case inUse[g.rec.ID]:
		case clockTrusted && g.rec.RetainedUntil <= gang.Millis(k.now):
			k.endRetention(g)
		default:
			byTenant[g.rec.Tenant] = append(byTenant[g.rec.Tenant], g)
		}
	}
	for tenants := sortedIDs(byTenant); len(k.retained) > maxRetained && len(tenants) > 0; {
		largest := slices.MaxFunc(tenants, func(a, b string) int { return cmp.Compare(len(byTenant[a]), len(byTenant[b])) })
		gangs := byTenant[largest]
		if len(gangs) == 0 {
			return
		}
		k.note("deleting retained checkpoints early", "gang", gangs[0].rec.ID, "limit", maxRetained)
		k.endRetention(gangs[0])
		byTenant[largest] = gangs[1:]
	}
}

// inheritedFrom returns the gangs whose checkpoints another gang may still resume from.
func (k *checkpointer) inheritedFrom() map[gang.ID]bool {
	sources := make(map[gang.ID]bool)
	for _, g := range k.gangs.all() {
		for _, s := range g.rec.Saved {
			if s.FromGang != "" {
				sources[s.FromGang] = true
			}
		}
	}
	return sources
}

func (k *checkpointer) endRetention(g *entry) {
	k.retained = slices.DeleteFunc(k.retained, func(other *entry) bool { return other == g })
	g.rec.RetainedUntil = 0
	k.touch(g)
	k.dropSaved(g)
}

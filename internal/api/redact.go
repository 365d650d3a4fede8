package api

import (
	"context"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func (q tenantQueue) redact(ctx context.Context, g ganginfo.Status) (ganginfo.Status, error) {
	out, err := q.redactAll(ctx, []ganginfo.Status{g})
	if err != nil {
		return ganginfo.Status{}, err
	}
	return out[0], nil
}

// redactAll removes references to other tenants' gangs. A gang whose owner is no
// longer known counts as another tenant's.
func (q tenantQueue) redactAll(ctx context.Context, gangs []ganginfo.Status) ([]ganginfo.Status, error) {
	referenced := make(map[gang.ID]bool)
	for _, g := range gangs {
		// This pass only collects the referenced IDs, so that one lookup serves the whole list.
		redacted(g, func(id gang.ID) bool {
			referenced[id] = true
			return false
		})
	}
	if len(referenced) == 0 {
		return gangs, nil
	}
	owners, err := q.scheduler.Owners(ctx, referenced)
	if err != nil {
		return nil, err
	}
	hidden := func(id gang.ID) bool { return owners[id] != q.tenant }
	return convertAll(gangs, func(g ganginfo.Status) ganginfo.Status { return redacted(g, hidden) }), nil
}

// redacted returns a copy of g without its references to hidden gangs.
func redacted(g ganginfo.Status, hidden func(gang.ID) bool) ganginfo.Status {
	if g.Wait != nil {
		wait := g.Wait.Redacted(hidden)
		g.SetWait(&wait)
	}
	g.Attempts = slices.Clone(g.Attempts) // the original is shared with the coordinator
	for i := range g.Attempts {
		a := &g.Attempts[i]
		if a.For != "" && hidden(a.For) {
			a.For = ""
		}
	}
	return g
}

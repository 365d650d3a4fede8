package api

import (
	"context"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

func (q tenantQueue) redact(ctx context.Context, g gang.Status) (gang.Status, error) {
	out, err := q.redactAll(ctx, []gang.Status{g})
	if err != nil {
		return gang.Status{}, err
	}
	return out[0], nil
}

// redactAll removes references to other tenants' gangs. A gang whose owner is no
// longer known counts as another tenant's.
func (q tenantQueue) redactAll(ctx context.Context, gangs []gang.Status) ([]gang.Status, error) {
	referenced := make(map[gang.ID]bool)
	for _, g := range gangs {
		// A dry run collects the references, so that one lookup serves the whole list.
		redacted(g, func(id gang.ID) bool {
			referenced[id] = true
			return false
		})
	}
	if len(referenced) == 0 {
		return gangs, nil
	}
	owners, err := q.all.Owners(ctx, referenced)
	if err != nil {
		return nil, err
	}
	hidden := func(id gang.ID) bool { return owners[id] != q.tenant }
	return viewAll(gangs, func(g gang.Status) gang.Status { return redacted(g, hidden) }), nil
}

// redacted returns a copy of g without the hidden gangs.
func redacted(g gang.Status, hidden func(gang.ID) bool) gang.Status {
	if g.Wait != nil {
		wait := g.Wait.Redacted(hidden)
		wait.Detail = redactLegacy(wait.Detail, hidden) // a backoff quotes Why
		g.SetWait(&wait)
	}
	g.Why = redactLegacy(g.Why, hidden)
	g.Attempts = slices.Clone(g.Attempts) // shared with the coordinator
	for i := range g.Attempts {
		a := &g.Attempts[i]
		a.Why = redactLegacy(a.Why, hidden)
		if a.For != "" && hidden(a.For) {
			a.For = ""
		}
	}
	return g
}

// legacyPrefixes precede "gang ID" in the stop reasons that the first release
// stored in Consul and the archive. The list is closed: stop reasons no longer
// contain the IDs of other gangs.
var legacyPrefixes = []string{"to make room for ", "are wanted for ", " of "}

// redactLegacy replaces hidden gangs in such a reason. An ID that was cut short by
// the record's size limit has no known owner, so it is hidden too.
func redactLegacy(why string, hidden func(gang.ID) bool) string {
	for _, prefix := range legacyPrefixes {
		before, rest, found := strings.Cut(why, prefix+"gang ")
		if !found {
			continue
		}
		after := strings.TrimLeft(rest, "abcdefghijklmnopqrstuvwxyz0123456789-")
		if id := rest[:len(rest)-len(after)]; id != "" && hidden(gang.ID(id)) {
			why = before + prefix + "another gang" + after
		}
	}
	return why
}

package console

import (
	"cmp"
	"math"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// PageSize is the number of gangs in a page.
const PageSize = 50

// Phase groups gang states.
type Phase int

// The phases, in the order in which the console's table lists them.
const (
	AnyPhase Phase = iota
	Placed
	Pending
	Finished
	// Restarted selects gangs of any phase that were preempted or restarted, the latest first. It is only for filters.
	Restarted
)

func phaseOf(g *ganginfo.Summary) Phase {
	switch {
	case g.State.Terminal():
		return Finished
	case g.State.Placed():
		return Placed
	}
	return Pending
}

// tableOrder sorts pending gangs by queue position, and the others newest first.
func tableOrder(a, b *ganginfo.Summary) int {
	if a.Position > 0 && b.Position > 0 {
		return cmp.Compare(a.Position, b.Position)
	}
	return cmp.Or(
		cmp.Compare(phaseOf(a), phaseOf(b)),
		cmp.Compare(cmp.Or(a.Position, math.MaxInt), cmp.Or(b.Position, math.MaxInt)),
		cmp.Compare(b.Since, a.Since),
		cmp.Compare(a.ID, b.ID),
	)
}

func isVisible(g *ganginfo.Summary, tenant string) bool { return tenant == "" || g.Tenant == tenant }

// Filter selects gangs. Zero fields match all.
type Filter struct {
	Phase        Phase
	Tenant, Tier string
	Code         client.WaitCode
	// Search matches a state, or a part of the ID, template, model or a label as KEY=VALUE. It ignores letter case.
	Search string
	// Page counts from 1. A page beyond the end selects the last.
	Page int
}

// matches requires a Search in lower case.
func (f Filter) matches(g *ganginfo.Summary) bool {
	return (f.Phase == AnyPhase || f.Phase == Restarted || phaseOf(g) == f.Phase) && isVisible(g, f.Tenant) &&
		(f.Tier == "" || g.Tier == f.Tier) && (f.Code == "" || g.Code == f.Code) &&
		(f.Search == "" || matchesSearch(g, f.Search))
}

func matchesSearch(g *ganginfo.Summary, search string) bool {
	contains := func(text string) bool { return strings.Contains(strings.ToLower(text), search) }
	if string(g.State) == search || g.Held && search == "held" || contains(string(g.ID)) || contains(g.Template) || contains(g.Model) {
		return true
	}
	if g.Spec == nil {
		return false
	}
	for key, value := range g.Spec.Labels {
		if contains(key + "=" + value) {
			return true
		}
	}
	return false
}

// Gangs returns a page of the matching gangs, its number, and the number of matches.
func (s *Snapshot) Gangs(tenant string, f Filter) (gangs []*ganginfo.Summary, page, total int) {
	f.Search = strings.ToLower(f.Search)
	candidates := s.gangs
	if f.Phase == Restarted {
		candidates = s.restarted
	}
	page = 1
	for _, g := range candidates {
		if !isVisible(g, tenant) || !f.matches(g) {
			continue
		}
		total++
		if len(gangs) == PageSize && page < f.Page {
			gangs = gangs[:0]
			page++
		}
		if len(gangs) < PageSize {
			gangs = append(gangs, g)
		}
	}
	return gangs, page, total
}

// IsHidden reports whether a tenant may not learn of a gang. An unknown gang counts as another tenant's.
func (s *Snapshot) IsHidden(id gang.ID, tenant string) bool {
	return tenant != "" && s.owners()[id] != tenant
}

// GangCounts counts the gangs that are not archived.
type GangCounts struct {
	Placed      int            `json:"placed"`
	Pending     int            `json:"pending"`
	Finished    int            `json:"finished"`
	Restarted   int            `json:"restarted" jsonschema:"Gangs of any phase that were preempted or restarted"`
	PendingGPUs int            `json:"pending_gpus"`
	Oldest      int64          `json:"oldest_ms,omitempty" jsonschema:"When the oldest pending gang that is neither held nor blocked was queued, in Unix milliseconds"`
	Reasons     map[string]int `json:"reasons" jsonschema:"Pending gangs by wait code"`
}

// Counts counts a tenant's gangs.
func (s *Snapshot) Counts(tenant string) GangCounts {
	if tenant == "" {
		return s.fullCounts()
	}
	return s.count(tenant)
}

func (s *Snapshot) count(tenant string) GangCounts {
	c := GangCounts{Reasons: make(map[string]int)}
	for _, g := range s.gangs {
		if !isVisible(g, tenant) {
			continue
		}
		if g.Interrupted != 0 {
			c.Restarted++
		}
		switch phaseOf(g) {
		case Placed:
			c.Placed++
		case Finished:
			c.Finished++
		default:
			c.addPending(g)
		}
	}
	return c
}

func (c *GangCounts) addPending(g *ganginfo.Summary) {
	c.Pending++
	c.PendingGPUs += g.GPUs
	if g.Code != "" {
		c.Reasons[string(g.Code)]++
	}
	if !g.Held && !g.Blocked && (c.Oldest == 0 || g.Since < c.Oldest) {
		c.Oldest = g.Since
	}
}

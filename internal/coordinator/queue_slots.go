package coordinator

import (
	"fmt"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// overFree is how many times the free places of the queue a tenant may have of it. One alone may
// fill nine tenths, and however many fill it together, another one finds room. An organization is
// limited like one tenant, and its tenants likewise within what it could still take.
const overFree = 9

// roomFor finds whether so many gangs more may live.
func (t *gangTable) roomFor(specs []gang.Spec, limit int, rules scheduler.Config) error {
	live := t.liveTotal + len(t.kept.gangs)
	free := limit - live - gang.CountGangs(specs)
	if free < 0 {
		return fmt.Errorf("queue is full: %d active gangs (limits.queue = %d): %w", live, limit, gang.ErrOverloaded)
	}
	more := make(map[string]int)
	for _, s := range specs {
		more[s.Tenant] += s.Count()
	}
	for _, tenant := range sortedIDs(more) {
		room := free
		if org, has, added := t.organizationSlots(rules, tenant, more); org != "" {
			spare := overFree*(free+1) - has - added
			if spare < 0 {
				return fmt.Errorf("organization %q uses %d of %d queue slots; the rest are reserved for other organizations, and an operator can raise limits.queue: %w",
					org, has, limit, gang.ErrOverloaded)
			}
			room = min(free, spare/(overFree+1))
		}
		if has := t.slots(tenant); has+more[tenant] > overFree*(room+1) {
			return fmt.Errorf("tenant %q uses %d of %d queue slots; the rest are reserved for other tenants: %w", tenant, has, limit, gang.ErrOverloaded)
		}
	}
	return nil
}

func (t *gangTable) slots(tenant string) int { return t.live[tenant] + t.kept.byTenant[tenant] }

// organizationSlots returns a tenant's organization, if any, with the queue slots that it has and requests.
func (t *gangTable) organizationSlots(rules scheduler.Config, tenant string, more map[string]int) (org string, has, added int) {
	if len(rules.Organizations) == 0 {
		return "", 0, 0
	}
	for _, member := range rules.Tenants {
		if member.Name == tenant {
			org = member.Organization
		}
	}
	for _, member := range rules.Tenants {
		if member.Organization == org {
			has, added = has+t.slots(member.Name), added+more[member.Name]
		}
	}
	return org, has, added
}

package gangs

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// slotsPerFreeSlot limits a tenant's queue slots to this multiple of the free slots. One tenant can thus fill nine
// tenths of the queue, and slots always remain for another tenant.
//
// An organization is limited like one tenant. The same rule then limits each of its tenants, with the slots that the
// organization could still take as the free slots.
const slotsPerFreeSlot = 9

// CheckSlots returns gang.ErrOverloaded if the gangs exceed the queue's limit, or their tenant's share of it.
func (x *Index) CheckSlots(specs []gang.Spec, limit int, rules scheduler.Config) error {
	live := x.liveTotal + len(x.kept.gangs)
	free := limit - live - gang.CountGangs(specs)
	if free < 0 {
		return fmt.Errorf("queue is full: %d gangs are active or await the archive (limits.queue = %d): %w", live, limit, gang.ErrOverloaded)
	}
	requested := make(map[string]int)
	for _, s := range specs {
		requested[s.Tenant] += s.Count()
	}
	for _, tenant := range step.SortedKeys(requested) {
		available := free
		if org, used, added := x.organizationSlots(rules, tenant, requested); org != "" {
			orgFree := slotsPerFreeSlot*(free+1) - used - added
			if orgFree < 0 {
				return fmt.Errorf("organization %q uses %d of %d queue slots; the rest are reserved for other organizations, and an operator can raise limits.queue: %w",
					org, used, limit, gang.ErrOverloaded)
			}
			available = min(free, orgFree/(slotsPerFreeSlot+1))
		}
		if used := x.slots(tenant); used+requested[tenant] > slotsPerFreeSlot*(available+1) {
			return fmt.Errorf("tenant %q uses %d of %d queue slots, %d of them for ended gangs that await the archive; "+
				"the rest are reserved for other tenants: %w", tenant, used, limit, x.kept.byTenant[tenant], gang.ErrOverloaded)
		}
	}
	return nil
}

func (x *Index) slots(tenant string) int { return x.live[tenant] + x.kept.byTenant[tenant] }

// organizationSlots returns a tenant's organization, if any, with the queue slots that the organization uses and requests.
func (x *Index) organizationSlots(rules scheduler.Config, tenant string, requested map[string]int) (org string, used, added int) {
	if len(rules.Organizations) == 0 {
		return "", 0, 0
	}
	for _, other := range rules.Tenants {
		if other.Name == tenant {
			org = other.Organization
		}
	}
	for _, other := range rules.Tenants {
		if other.Organization == org {
			used += x.slots(other.Name)
			added += requested[other.Name]
		}
	}
	return org, used, added
}

// keptInterval is how often to check whether kept gangs can be archived.
const keptInterval = 5 * time.Second

// keptGangs holds ended gangs that stay in Consul for a pipeline, or because archiving is rate-limited.
// Their outputs do not expire, and they count against limits.queue.
type keptGangs struct {
	gangs    []*Gang
	byTenant map[string]int
	checkAt  time.Time
}

// CountAsKept counts an ended gang that stays in Consul against the queue's limit.
func (t *Table) CountAsKept(g *Gang) {
	t.kept.gangs = append(t.kept.gangs, g)
	t.kept.byTenant[g.rec.Tenant]++
}

// ReleaseKept removes and returns up to limit gangs that are no longer needed.
func (t *Table) ReleaseKept(limit int) (released []*Gang) {
	k := &t.kept
	if t.step.Now().Before(k.checkAt) {
		return nil
	}
	k.checkAt = t.step.Now().Add(keptInterval)
	k.gangs = slices.DeleteFunc(k.gangs, func(g *Gang) bool {
		if len(released) >= limit || t.MustStayInConsul(g) {
			return false
		}
		released = append(released, g)
		k.uncount(g)
		return true
	})
	return released
}

// UncountAsKept undoes CountAsKept for one gang.
func (t *Table) UncountAsKept(g *Gang) {
	if i := slices.Index(t.kept.gangs, g); i >= 0 {
		t.kept.gangs = slices.Delete(t.kept.gangs, i, i+1)
		t.kept.uncount(g)
	}
}

func (k *keptGangs) uncount(g *Gang) {
	k.byTenant[g.rec.Tenant]--
	if k.byTenant[g.rec.Tenant] == 0 {
		delete(k.byTenant, g.rec.Tenant)
	}
}

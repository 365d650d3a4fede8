package coordinator

import (
	"cmp"
	"maps"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
	"github.com/gangd/gangd/internal/scheduler"
)

const (
	// budgetInterval is how often usage is compared with the budgets.
	budgetInterval = 2 * time.Second
	// causeBudget ends an attempt whose tenant or organization has used up its budget.
	causeBudget scheduler.Cause = "budget"
)

// budgets knows which tenants have used up their own budget or their organization's. It is derived
// from the ledger, and stores nothing.
type budgets struct {
	exhausted map[string]budgetVerdict // by tenant
	due       time.Time
}

// budgetVerdict is zero for a gang that may run.
type budgetVerdict struct {
	why  string
	stop bool // running gangs too
}

func (b *budgets) verdict(s *gang.Spec) budgetVerdict {
	if !policy.Governs(s) {
		return budgetVerdict{}
	}
	return b.exhausted[s.Tenant]
}

func (b *budgets) blocks(g *entry) bool { return b.verdict(g.spec).why != "" }

// OverBudget says which budget a tenant has used up, or returns "".
func (v View) OverBudget(tenant string) string { return v.core.budgets.exhausted[tenant].why }

// enforceBudgets keeps the gangs of tenants without budget queued, and stops those that run.
// They continue when the budget renews or is raised.
func (c *Core) enforceBudgets() {
	if !c.deciding() || c.now.Before(c.budgets.due) {
		return
	}
	before := c.budgets
	c.budgets = budgets{c.View().exhaustedBudgets(), c.now.Add(budgetInterval)}
	if !maps.Equal(before.exhausted, c.budgets.exhausted) {
		for _, g := range c.gangs.all() {
			if g.inEngine && before.blocks(g) != c.budgets.blocks(g) {
				c.queue.tellHeld(g)
				c.act(Changed{g.rec.ID})
			}
		}
	}
	if len(c.budgets.exhausted) == 0 {
		return
	}
	for _, l := range c.lanes.all() {
		if g := c.gangs.active(l.laneRun()); g != nil && g.grace == nil && c.budgets.verdict(g.spec).stop {
			c.leaveRoom(usual)
			c.saveAndStop(g, scheduler.Stop{Cause: causeBudget, By: c.now.Add(maxLastSave)})
		}
	}
}

// exhaustedBudgets counts what was charged in each budget's period, and what running gangs have used.
func (v View) exhaustedBudgets() map[string]budgetVerdict {
	c, rules := v.core, v.core.cfg.Policy
	if !rules.HasBudgets() {
		return nil
	}
	usage, byPeriod := v.Usage(), make(map[policy.Period]map[string]policy.Amount)
	used := func(period policy.Period) map[string]policy.Amount {
		if byPeriod[period] == nil {
			start, _ := period.Bounds(c.now)
			byPeriod[period] = usage.Since(start)
		}
		return byPeriod[period]
	}
	out := make(map[string]budgetVerdict)
	note := func(tenant string, b policy.Budget, why string) {
		if why != "" {
			out[tenant] = budgetVerdict{cmp.Or(out[tenant].why, why), out[tenant].stop || !b.KeepRunning}
		}
	}
	own := func(tenant string, b policy.Budget) {
		if b.IsSet() {
			note(tenant, b, b.Exhausted(used(b.Period)[tenant], c.now, "tenant", tenant))
		}
	}
	for tenant, t := range rules.Tenants {
		own(tenant, t.Budget)
	}
	if b := rules.Defaults.Budget; b.IsSet() {
		for tenant := range used(b.Period) {
			own(tenant, rules.Tenant(tenant).Budget)
		}
	}
	shared := make(map[string]policy.Amount)
	for _, t := range c.cfg.Rules.Tenants {
		if b := rules.Organizations[t.Organization]; b.IsSet() {
			shared[t.Organization] = shared[t.Organization].Plus(used(b.Period)[t.Name])
		}
	}
	for _, t := range c.cfg.Rules.Tenants {
		b := rules.Organizations[t.Organization]
		note(t.Name, b, b.Exhausted(shared[t.Organization], c.now, "organization", t.Organization))
	}
	return out
}

package coordinator

import (
	"cmp"
	"maps"
	"time"

	"github.com/gangd/gangd/internal/coordinator/checkpoints"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
	"github.com/gangd/gangd/internal/scheduler"
)

const (
	// budgetInterval is how often usage is compared with the budgets.
	budgetInterval = 2 * time.Second
	// causeBudget is the stop cause of an attempt whose tenant or organization has used up its budget.
	causeBudget scheduler.Cause = "budget"
)

// budgets tracks which tenants have used up their own budget or their organization's. It computes that from the usage
// ledger, and writes nothing to Consul.
type budgets struct {
	cfg         *Config
	step        *step.Step
	gangs       *gangs.Index
	queue       *gangs.Queue
	lanes       *lanes.Pool
	checkpoints *checkpoints.Manager

	exhausted map[string]budgetVerdict // keyed by tenant
	nextCheck time.Time
}

// budgetVerdict describes an exhausted budget. It is the zero value for a gang that may run.
type budgetVerdict struct {
	why  string
	stop bool // whether running gangs are stopped too; queued gangs are always held
}

func (b *budgets) verdict(s *gang.Spec) budgetVerdict {
	if !policy.Governs(s) {
		return budgetVerdict{}
	}
	return b.exhausted[s.Tenant]
}

// Exhausted describes the budget that keeps a gang from running, or returns "".
func (b *budgets) Exhausted(g *gangs.Gang) string { return b.verdict(g.Spec()).why }

func (b *budgets) blocks(g *gangs.Gang) bool { return b.Exhausted(g) != "" }

// enforce holds the queued gangs of tenants that have exhausted a budget, and stops their running gangs. The gangs
// continue when the budget renews or is raised.
func (b *budgets) enforce() {
	if b.step.Now().Before(b.nextCheck) {
		return
	}
	before := *b
	b.exhausted = b.exhaustedBudgets()
	b.nextCheck = b.step.Now().Add(budgetInterval)
	if !maps.Equal(before.exhausted, b.exhausted) {
		for _, g := range b.gangs.All() {
			if g.InEngine() && before.blocks(g) != b.blocks(g) {
				b.queue.ReportHeld(g)
				b.step.Notify(g.ID())
			}
		}
	}
	if len(b.exhausted) == 0 || !b.step.Deciding() {
		return
	}
	for _, l := range b.lanes.All() {
		g := b.gangs.ActiveOfRun(l.Run())
		if g == nil {
			continue
		}
		alreadyStopping := b.checkpoints.InGrace(g) && !b.checkpoints.SavingOnRequest(g)
		if !alreadyStopping && b.verdict(g.Spec()).stop {
			b.step.Reserve()
			b.checkpoints.SaveAndStop(g, scheduler.Stop{Cause: causeBudget, By: b.step.Now().Add(checkpoints.MaxLastSave)})
		}
	}
}

// exhaustedBudgets returns the exhausted budgets, keyed by tenant. Usage is the amount charged in the budget's
// period, plus the uncharged usage of running gangs.
func (b *budgets) exhaustedBudgets() map[string]budgetVerdict {
	rules := b.cfg.Policy
	if !rules.HasBudgets() {
		return nil
	}
	usage := b.lanes.Usage()
	byPeriod := make(map[policy.Period]map[string]policy.Amount)
	used := func(period policy.Period) map[string]policy.Amount {
		if byPeriod[period] == nil {
			start, _ := period.Bounds(b.step.Now())
			byPeriod[period] = usage.Since(start)
		}
		return byPeriod[period]
	}
	exhausted := make(map[string]budgetVerdict)
	record := func(tenant string, budget policy.Budget, why string) {
		if why != "" {
			exhausted[tenant] = budgetVerdict{cmp.Or(exhausted[tenant].why, why), exhausted[tenant].stop || !budget.KeepRunning}
		}
	}
	checkTenant := func(tenant string, budget policy.Budget) {
		if budget.IsSet() {
			record(tenant, budget, budget.Exhausted(used(budget.Period)[tenant], b.step.Now(), "tenant", tenant))
		}
	}
	for tenant, t := range rules.Tenants {
		checkTenant(tenant, t.Budget)
	}
	if budget := rules.Defaults.Budget; budget.IsSet() {
		for tenant := range used(budget.Period) {
			checkTenant(tenant, rules.Tenant(tenant).Budget)
		}
	}
	usedByOrganization := make(map[string]policy.Amount)
	for _, t := range b.cfg.Rules.Tenants {
		if budget := rules.Organizations[t.Organization]; budget.IsSet() {
			usedByOrganization[t.Organization] = usedByOrganization[t.Organization].Plus(used(budget.Period)[t.Name])
		}
	}
	for _, t := range b.cfg.Rules.Tenants {
		budget := rules.Organizations[t.Organization]
		record(t.Name, budget, budget.Exhausted(usedByOrganization[t.Organization], b.step.Now(), "organization", t.Organization))
	}
	return exhausted
}

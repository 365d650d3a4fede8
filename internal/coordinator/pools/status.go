package pools

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// Status describes the current plan. It may be published once the write set is committed. The error wraps gang.ErrNotNow.
func (m *Manager) Status() (client.Pools, error) {
	if m.Enabled() && m.statusErr != nil {
		return client.Pools{}, m.statusErr
	}
	out := client.Pools{MaxHourlyCost: m.config.MaxHourlyCost}
	for i, plan := range m.plan.Pools {
		p := m.config.Pools[i]
		out.Pools = append(out.Pools, client.PoolStatus{
			Name: p.Name, NodeClass: p.NodeClass, GPU: p.GPU, GPUsPerNode: p.GPUs, Min: p.Min, Max: p.Max, Spot: p.Spot,
			Ready: plan.Ready, Pending: plan.Pending, Draining: plan.Draining, Unavailable: plan.Unavailable, Overdue: plan.Overdue,
			Wanted: plan.Wanted, Reason: plan.Reason, HourlyPrice: p.Price, HourlyCost: plan.CommittedCost, BootMillis: plan.Boot.Milliseconds(),
		})
	}
	slices.SortFunc(out.Pools, func(a, b client.PoolStatus) int { return cmp.Compare(a.Name, b.Name) })
	for _, p := range out.Pools {
		out.HourlyCost += p.HourlyCost
	}
	return out, nil
}

// Conditions lists the problems that keep the pools from following the plan. nameOf returns the name of a node.
func (m *Manager) Conditions(nameOf func(id string) string) (out []ganginfo.Condition) {
	cost := 0.0
	for i, plan := range m.plan.Pools {
		out = append(out, poolConditions(m.config.Pools[i], plan, nameOf)...)
		cost += plan.CommittedCost
	}
	const rounding = 0.005
	if limit := m.config.MaxHourlyCost; limit > 0 && cost > limit+rounding {
		out = append(out, ganginfo.Condition{
			Where:   "gangd",
			Problem: fmt.Sprintf("the pools cost %.2f an hour, over max_hourly_cost = %.2f", cost, limit),
			Remedy:  "if the limit was lowered, wait for nodes to drain; otherwise find what else is adding nodes",
		})
	}
	return out
}

func poolConditions(p capacity.Pool, plan capacity.PoolPlan, nameOf func(string) string) (out []ganginfo.Condition) {
	add := func(problem, remedy string) {
		out = append(out, ganginfo.Condition{Where: "pool " + p.Name, Problem: problem, Remedy: remedy})
	}
	if plan.Overdue > 0 {
		add(fmt.Sprintf("%d of its ordered nodes did not become ready in time (boot_timeout)", plan.Overdue),
			fmt.Sprintf("check the Nomad Autoscaler's log, the cloud's quota and stock, and that new clients have node_class = %q; "+
				"the Autoscaler cannot withdraw an unfilled order or delete a machine that died or never joined, so do that in the cloud", p.NodeClass))
	}
	if len(plan.Stuck) > 0 {
		nodes := nameOf(plan.Stuck[0])
		if more := len(plan.Stuck) - 1; more > 0 {
			nodes += fmt.Sprintf(" and %d more", more)
		}
		add("emptied nodes have not been removed: "+nodes,
			`check that the Nomad Autoscaler runs with node_selector_strategy = "empty_ignore_system" and a short cooldown, and may delete the machines; search its log for "gangd keeps node"`)
	}
	if plan.Mismatch != "" {
		add("its nodes differ from the configuration: "+plan.Mismatch, "correct the pool block, or the machine type")
	}
	return out
}

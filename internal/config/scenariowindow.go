package config

import (
	"slices"
	"time"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/scheduler"
)

// ScenarioWindow is a maintenance window that an operator plans at the time At.
type ScenarioWindow struct {
	Name            string
	At, From, Until time.Duration
	// Nodes is empty if the window covers the whole cluster.
	Nodes, Tenants []string
	Line           int
}

func (r *scenarioReader) window(b *hcl.Block) {
	w := ScenarioWindow{Name: b.Labels[0], Line: b.DefRange.Start.Line}
	r.declareName("maintenance", w.Name, b.LabelRanges[0])
	found := r.read(b.Body, []attribute{
		{name: "at", set: duration(&w.At), doc: "When the window is planned, from the start of the simulation."},
		{name: "from", required: true, set: duration(&w.From), doc: "When the window begins, from the start of the simulation."},
		{name: "until", required: true, set: duration(&w.Until), doc: "When the window ends, from the start of the simulation."},
		{name: "nodes", set: texts(&w.Nodes), doc: "The nodes that the window covers. By default, it covers all."},
		{name: "tenants", set: texts(&w.Tenants), doc: "The tenants for which the window reserves its nodes. By default, the nodes accept no gangs."},
	})
	if at, given := found.at["until"]; given && !found.invalid["until"] && w.Until <= max(w.From, w.At) {
		r.errorf("until", at, "until must be after from and at.")
	}
	if len(r.scenario.Windows) == scheduler.MaxWindows {
		r.errorf("maintenance", b.DefRange, "A scenario can have at most %d maintenance blocks.", scheduler.MaxWindows)
	}
	for _, node := range w.Nodes {
		r.checkDeclaredLater("node", node, found.at["nodes"])
	}
	for _, tenant := range w.Tenants {
		r.deferred = append(r.deferred, func() { r.checkTenantExists(tenant, found.at["tenants"]) })
	}
	r.scenario.Windows = append(r.scenario.Windows, w)
}

// checkTenantExists records an error unless a tenant has a block or a gang.
func (r *scenarioReader) checkTenantExists(name string, at hcl.Range) {
	if !slices.ContainsFunc(r.scenario.EngineRules().Tenants, func(t scheduler.Tenant) bool { return t.Name == name }) {
		r.errorf("tenants", at, "Unknown tenant %q: it has neither a tenant block nor a gang.", name)
	}
}

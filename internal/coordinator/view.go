package coordinator

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/coordinator/goodput"
	"github.com/gangd/gangd/internal/coordinator/ledger"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/retention"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/coordinator/view"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// View is the read-only API of a Core. It is valid between two steps, on the goroutine that calls Step. The embedded
// Reader describes gangs, lanes and nodes. View's own methods read the Core's other components.
type View struct {
	*view.Reader
	core *Core
}

// View returns the read-only API of the core.
func (c *Core) View() View { return View{c.reader, c} }

// TemplateNames lists, in order, the templates that have been registered and that a tenant may use.
func (v View) TemplateNames(tenant string) []string {
	allowed := v.core.admission.cfg.Policy.Tenant(tenant).Templates
	return slices.DeleteFunc(v.core.admission.templateNodes.Templates(), func(name string) bool { return !allowed.Allows(name) })
}

// Tokens lists the tokens, without their hashes.
func (v View) Tokens() []auth.Token { return v.core.tokens.List() }

// Unannounced returns up to limit ended gangs and arrays whose webhook events are not stored yet.
func (v View) Unannounced(limit int) []ganginfo.Ending { return v.core.gangs.Unannounced(limit) }

// Windows lists the maintenance windows by start time.
func (v View) Windows() []ganginfo.WindowStatus { return v.core.maintenance.Statuses() }

// SilenceExpected reports whether scale-in and spot notices explain why no node sends heartbeats.
func (v View) SilenceExpected() bool { return v.core.pools.AllLeaving() }

// Pools returns the capacity plan. The error wraps gang.ErrNotNow until this leader has one.
func (v View) Pools() (client.Pools, error) { return v.core.pools.Status() }

// OverBudget describes the budget that a tenant has used up, or returns "".
func (v View) OverBudget(tenant string) string { return v.core.budgets.exhausted[tenant].why }

// Conditions lists the ongoing problems that only the leader can see.
func (v View) Conditions() []ganginfo.Condition {
	return slices.Concat(
		v.StoreConditions(),
		v.core.health.Conditions(),
		v.core.probes.Conditions(),
		v.core.disks.Conditions(),
		v.core.checks.Conditions(),
		v.core.strays.Conditions(),
		v.constraintConditions(),
		v.core.nodes.MountConditions(),
		v.core.queue.WriterConditions(),
		v.core.lanes.VersionConditions(),
		v.core.templates.Conditions(),
		v.core.blockedJobs.Conditions(),
		v.core.caches.Conditions(),
		v.core.pools.Problems(),
		v.RuleConditions(),
	)
}

// constraintConditions returns a condition for each template that allows fewer nodes than its queued gangs need.
func (v View) constraintConditions() (out []ganginfo.Condition) {
	templateNodes := v.core.templateNodes
	stuck := make(map[string]view.Affected)
	for _, g := range v.core.gangs.All() {
		s := templateNodes.TemplateSet(g.Template())
		if g.State() == gang.Queued && s != nil && s.Excluded() > 0 && (templateNodes.NodeCount()-s.Excluded())*g.PerNode()*g.Spec().Sharing() < g.SmallestSize() {
			stuck[g.Template()] = stuck[g.Template()].With(g)
		}
	}
	for _, template := range step.SortedKeys(stuck) {
		if len(v.core.pools.AllowedPools(templateNodes.Placement(template).Requirements)) > 0 {
			continue // the autoscaler can add more nodes
		}
		s := templateNodes.TemplateSet(template)
		out = append(out, ganginfo.Condition{
			Where: "nomad",
			Problem: fmt.Sprintf("%d of %d nodes meet template %s's %s, too few for queued %s",
				templateNodes.NodeCount()-s.Excluded(), templateNodes.NodeCount(), template, s.Excluding(), stuck[template]),
			Remedy: "correct the template or the nodes, or cancel the gangs; other gangs are not affected",
		})
	}
	return out
}

// EngineCounts returns the engine's counters for this term.
func (v View) EngineCounts() scheduler.Counts { return v.core.engine.Counts() }

// Weights returns the nodes, gangs and lanes that hold or use the version with this digest.
func (v View) Weights(digest string) weights.Status {
	s := weights.Status{Digest: digest, Nodes: v.core.caches.Tree().Nodes(digest)}
	for _, g := range v.core.gangs.All() {
		if !g.State().Terminal() && slices.ContainsFunc(g.Spec().Pins, func(p gang.Pin) bool { return p.Digest == digest }) {
			s.Gangs++
		}
	}
	for _, l := range v.core.lanes.All() {
		if l.State() != gang.LaneClosed && strings.Contains(l.Pins(), digest) {
			s.Lanes++
		} else if l.HasParkedVersion(digest) {
			s.Parked++
		}
	}
	return s
}

// Warmth counts the lanes in the rollout of a model, given as NAME@VERSION. It returns zero unless that version has
// been declared.
func (v View) Warmth(model string) catalog.Warmth {
	return v.core.warmups.planner.Warmth(v.core.warmups.state(), model)
}

// Credentials lists the tokens and node certificates that expire.
func (v View) Credentials() []auth.Credential {
	all := v.core.nodes.Credentials()
	for _, t := range v.Tokens() {
		all = append(all, t.Credential())
	}
	return slices.DeleteFunc(all, func(c auth.Credential) bool { return c.Until == 0 })
}

// EndedGangs lists the ended gangs in Consul whose records list exactly the checkpoints that they keep.
func (v View) EndedGangs() ganginfo.EndedGangs {
	ended := ganginfo.EndedGangs{At: make(map[gang.ID]int64), ClockWrong: v.core.nodes.ClockError().Abs() > retention.MaxClockError}
	for _, g := range v.core.gangs.All() {
		if g.State().Terminal() && g.CheckpointsSettled() {
			ended.At[g.ID()] = g.Times().Ended
		}
	}
	return ended
}

// Inherited reports whether a gang in Consul may still resume from the checkpoints of source.
func (v View) Inherited(source gang.ID) bool { return v.core.gangs.Inherited(source, v.Now()) }

// Census lists what the leader believes to exist, so that `gangd doctor` can compare it with the cluster.
type Census struct {
	Lanes []gang.Lane
	// Templates holds the templates that queued gangs use.
	Templates map[string]bool
	// Results holds the results of the most recently ended gangs, at most censusResults.
	Results map[gang.ID]gang.Artifact

	Conditions []ganginfo.Condition

	Installation gang.Installation
	// Orphans are this installation's live lanes that have no record. Withheld lists the nodes that run orphans or
	// another installation's lanes.
	Orphans  map[gang.LaneID]msg.Run
	Withheld []string
}

const censusResults = 5

// Census returns the leader's inventory.
func (v View) Census() Census {
	out := Census{Templates: make(map[string]bool), Results: v.core.retention.LatestResults(censusResults)}
	out.Lanes = v.LaneRecords()
	for _, g := range v.core.gangs.All() {
		if g.State() == gang.Queued {
			out.Templates[g.Template()] = true
		}
	}
	out.Conditions = v.Conditions()
	out.Installation = v.core.strays.Installation()
	out.Orphans = v.core.strays.OrphanRuns()
	out.Withheld = v.core.strays.Withheld()
	return out
}

// nodeReconnectTime is the longest time that a healthy node takes to find a new leader. The link may spend 4 s on
// another agent, and then back off for 2 s.
const nodeReconnectTime = 10 * time.Second

// Reconnecting reports whether nodes or keepers may still be reconnecting to this leader. During that time, their
// absence does not indicate a fault.
func (v View) Reconnecting() bool {
	c := v.core
	unknown := func(n *cluster.Node) bool { return n.State == client.NodeUnknown }
	return v.Now().Sub(c.restoredAt) < nodeReconnectTime &&
		(!c.nodes.Listed() || !c.strays.Listed() || c.strays.Unreported() != "" || slices.ContainsFunc(c.engine.Cluster().Nodes(), unknown))
}

// Usage returns a snapshot of the ledger, which is safe to use outside the leader's loop.
func (v View) Usage() ledger.Snapshot { return v.core.lanes.Usage() }

// Goodput returns the goodput of the last hour, and the GPU time of this term by use.
func (v View) Goodput() (float64, goodput.Totals) { return v.core.stats.Goodput() }

// DueChecks lists the required checks to submit.
func (v View) DueChecks() []msg.DueCheck { return v.core.checks.DueChecks() }

// ForeignLane reports whether a lane belongs to another installation.
func (v View) ForeignLane(id gang.LaneID) bool { return v.core.strays.ForeignLane(id) }

// Displaced returns the reason why this agent must not lead, or nil. An agent is displaced if it has no records while
// its nodes run the lanes of another installation.
func (v View) Displaced() *ganginfo.Condition { return v.core.strays.Displaced() }

// Package pools runs the capacity planner for a leader: it stores the planner's state, and holds the current plan.
package pools

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

var errNoPlan = fmt.Errorf("the leader has no complete view of the pools yet: %w", gang.ErrNotNow)

// Manager holds the capacity planner, its stored records and the current plan. It is not safe for concurrent use.
type Manager struct {
	config  capacity.Config
	records *writeset.Table[Record]
	planner *capacity.Planner

	plan   capacity.Plan
	drains map[string]capacity.Drain // keyed by node ID
	// statusErr is the reason why Status must not return node counts yet, or nil.
	statusErr error
}

// New returns a Manager without pools. Restore must precede Configure.
func New(writes *writeset.Set) *Manager {
	return &Manager{records: writeset.NewTable[Record](writes, writeset.Pool, keyOf)}
}

// Restore continues from the records of the previous leader.
func (m *Manager) Restore(config capacity.Config, records []*Record) {
	state := capacity.State{Pools: make(map[string]capacity.PoolState)}
	for _, r := range records {
		m.records.Load(r.Name, *r)
		state.Pools[r.Name] = r.PoolState
	}
	m.planner = capacity.New(config, state)
	m.Configure(config)
}

// Configure replaces the configuration, and withholds node counts until the next Plan. It deletes the records of
// removed pools, whose nodes become fixed capacity.
func (m *Manager) Configure(config capacity.Config) {
	m.records.DeleteFunc(func(r Record) bool {
		return !slices.ContainsFunc(config.Pools, func(p capacity.Pool) bool { return p.Name == r.Name })
	})
	m.planner.Reconfigure(config)
	m.config = config
	m.statusErr = errNoPlan
	m.adopt(capacity.Plan{Drains: m.planner.State().Drains()})
}

// AvoidsSpot reports whether a gang with this deadline and remaining work should be queued for on-demand nodes only.
func (m *Manager) AvoidsSpot(now, deadline time.Time, work time.Duration) bool {
	return m.Enabled() && m.planner.AvoidsSpot(now, deadline, work)
}

// Config returns the configuration. Callers must not modify it.
func (m *Manager) Config() capacity.Config { return m.config }

// Enabled reports whether any pool is configured.
func (m *Manager) Enabled() bool { return len(m.config.Pools) > 0 }

// OfClass returns the pool with a Nomad node class, or nil.
func (m *Manager) OfClass(class string) *capacity.Pool {
	for i := range m.config.Pools {
		if m.config.Pools[i].NodeClass == class {
			return &m.config.Pools[i]
		}
	}
	return nil
}

// InService reports whether the last plan counted on a node. That plan may be the previous leader's.
func (m *Manager) InService(pool, node string) bool {
	r, _ := m.records.Get(pool)
	return r.InService(node)
}

// Plan runs a round and adds the new state to the write set. It also returns the nodes for
// which the result of Amend has changed.
func (m *Manager) Plan(in capacity.Input) (plan capacity.Plan, amended []string) {
	plan = m.planner.Plan(in)
	if plan.Changed || m.statusErr != nil {
		m.statusErr = m.store()
	}
	return plan, m.adopt(plan)
}

func (m *Manager) store() error {
	state := m.planner.State()
	for _, p := range m.config.Pools {
		r := Record{Version: gang.SchemaVersion, Name: p.Name, PoolState: state.Pools[p.Name]}
		encoded := gang.Encode(r)
		if len(keyOf(p.Name))+len(encoded) > gang.MaxBatchBytes {
			return fmt.Errorf("pool %s has %d nodes and orders, too many to store; split its node class: %w", p.Name, len(r.Members)+len(r.Orders), gang.ErrNotNow)
		}
		if old, _ := m.records.Get(p.Name); !bytes.Equal(encoded, gang.Encode(old)) {
			m.records.Put(p.Name, r)
		}
	}
	return nil
}

func (m *Manager) adopt(plan capacity.Plan) (amended []string) {
	drains := make(map[string]capacity.Drain, len(plan.Drains))
	for _, d := range plan.Drains {
		drains[d.Node] = d
	}
	for _, d := range slices.Concat(m.plan.Drains, plan.Drains) {
		if drains[d.Node] != m.drains[d.Node] {
			amended = append(amended, d.Node)
		}
	}
	m.plan = plan
	m.drains = drains
	return amended
}

// Current returns the current plan. It has no pools before the first round.
func (m *Manager) Current() capacity.Plan { return m.plan }

// Amend applies a node's pool and any planned drain to the scheduler's description of it.
func (m *Manager) Amend(class string, spec *cluster.Spec) {
	pool := m.OfClass(class)
	if pool == nil {
		return
	}
	spec.Spot = spec.Spot || pool.Spot
	if drain, planned := m.drains[spec.ID]; planned && spec.Schedulable {
		spec.Schedulable = false
		spec.Draining = drain.Evict
		spec.State = client.NodeDraining
		spec.Why = "pool " + pool.Name + " is scaling in"
	}
}

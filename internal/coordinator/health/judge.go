// Package health decides which GPUs and nodes gangd takes out of service, why, and for how long.
//
// Other packages supply the evidence: checks probes nodes, rankhealth compares the results of ranks, and the launcher
// reports the lanes that Nomad could not start. Package nodes applies the decisions.
//
// A removal is inferred if the evidence could have another cause, such as a diverging program or a broken template.
// Every inferred removal ends unless its evidence is renewed, and one circuit breaker limits all of them. A fault
// that a node reports about itself, such as an XID error or a full disk, is treated as a fact. Package nodes applies
// it directly.
package health

import (
	"time"

	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
)

const reviewEvery = time.Second

// Judge owns the quarantines of GPUs, the exclusions of nodes, and the circuit breaker over both.
type Judge struct {
	step   *step.Step
	engine *feed.Engine
	nodes  *nodes.Registry
	gangs  *gangs.Index
	gate   *Gate
	// fits reports whether a gang could run on the GPUs that are in service.
	fits func(*gangs.Gang) bool

	quarantines *writeset.Table[gang.Quarantine] // keyed by GPU UUID
	// expired holds the quarantines that expired without confirmation, keyed by GPU UUID. It is not stored.
	expired    map[string]gang.Quarantine
	exclusions map[string][]exclusion // keyed by node ID

	// refusedUntil is when the last quarantine that the breaker refused would have expired.
	refusedUntil time.Time
	// loggedOpen is the state of the breaker that was last logged.
	loggedOpen bool
	reviewedAt time.Time
}

// NewJudge returns a Judge that keeps nothing out of service.
func NewJudge(s *step.Step, engine *feed.Engine, registry *nodes.Registry, index *gangs.Index, gate *Gate, fits func(*gangs.Gang) bool) *Judge {
	return &Judge{
		step: s, engine: engine, nodes: registry, gangs: index, gate: gate, fits: fits,
		quarantines: writeset.NewTable[gang.Quarantine](s.Writes(), writeset.Quarantine, gang.QuarantineKey),
		expired:     make(map[string]gang.Quarantine),
		exclusions:  make(map[string][]exclusion),
	}
}

// Tick ends the removals that have expired, and applies the deferred ones that the breaker then permits.
func (j *Judge) Tick() {
	j.expireExclusions()
	if j.step.Now().Sub(j.reviewedAt).Abs() < reviewEvery {
		return
	}
	j.reviewedAt = j.step.Now()
	j.reviewQuarantines()
	j.nodes.Refresh(j.gate.expire(j.step.Now()))
	j.applyDeferred()
	j.resumeChecks()
	j.logBreaker()
}

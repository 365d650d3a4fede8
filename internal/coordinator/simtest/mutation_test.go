package simtest

import (
	"slices"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/agent/linkadapter"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
)

// mutation selects deliberate bugs: the simulation behaves as if gangd lacked one of its safeguards. The zero value
// is unmodified gangd.
type mutation struct {
	// noFence makes transactions skip the leadership check.
	noFence bool
	// noAdmission admits every keeper that asks.
	noAdmission bool
	// noBarrier treats all members as ready once one is.
	noBarrier bool
	// noManifest accepts checkpoints without a manifest, even incomplete ones.
	noManifest bool
	// noEpochCheck keeps the leader from checking whether Consul was restored from a snapshot.
	noEpochCheck bool
	// noOrphanPurge leaves the Nomad jobs of lanes that have no record.
	noOrphanPurge bool
	// noUndo leaks the GPUs that the engine tentatively took for a gang that does not fit.
	noUndo bool
	// noGate lets keepers write to the blob store without contact with the leader.
	noGate bool
	// noWrite makes a lane become busy in memory only.
	noWrite bool
}

// ops returns a transaction's operations, without the leadership check if noFence is set.
func (m mutation) ops(ops api.TxnOps) api.TxnOps {
	if !m.noFence {
		return ops
	}
	ops[2].KV.Verb = api.KVSet // the log head's check-and-set is a fence too
	return ops[2:]
}

// beforeInput is called before a core receives an input from a node.
func (m mutation) beforeInput(s *server, in msg.Input) {
	switch in := in.(type) {
	case msg.KeeperAdmit:
		if m.noAdmission && in.State == msg.KeeperNew {
			to, order := linkadapter.Order(msg.AdmitLane{To: in.Keeper, OpenedFor: new(msg.StartRun)}, "")
			s.order(to, order)
		}
	case msg.KeeperReady:
		if !m.noBarrier {
			return
		}
		for _, st := range s.streams {
			if st.keeper != (link.Keeper{}) {
				s.term.observe(msg.KeeperReady{Keeper: msg.Keeper(st.keeper)})
			}
		}
	}
}

// skipsPurge reports whether the mutation drops this purge.
func (m mutation) skipsPurge(w *world, a msg.PurgeLane) bool {
	return m.noOrphanPurge && w.lane(a.Lane).record == noRecord
}

// afterStep is called after each step of a core.
func (m mutation) afterStep(t *term, inputs []msg.Input) {
	submits := func(in msg.Input) bool { _, is := in.(msg.SubmitRequest); return is }
	if !m.noUndo || !slices.ContainsFunc(inputs, submits) {
		return
	}
	c := t.core.Cluster()
	for _, n := range c.Nodes() {
		if free := n.Free(); free != 0 {
			c.Mark()
			c.Allocate(n, free, gang.Need{})
			c.Commit()
			return
		}
	}
}

// Each of gangd's safeguards is necessary, and the simulation detects its removal.
func TestSimulation_DetectsMutations(t *testing.T) {
	const enough = 2_000_000 // the number of events within which each mutation must be detected
	for name, m := range map[string]mutation{
		"no fence in transactions":      {noFence: true},
		"no write gate":                 {noGate: true},
		"no write of a changed record":  {noWrite: true},
		"no admission":                  {noAdmission: true},
		"no start barrier":              {noBarrier: true},
		"no manifests of checkpoints":   {noManifest: true},
		"no undo of a failed placement": {noUndo: true},
		"no check for a Consul restore": {noEpochCheck: true},
		"no purge of orphaned lanes":    {noOrphanPurge: true},
	} {
		simulate := (*world).simulate
		if m.noEpochCheck || m.noOrphanPurge {
			simulate = (*world).simulateRestore
		}
		if m.noGate {
			simulate = (*world).simulateIsolation
		}
		t.Run(name, func(t *testing.T) {
			events := 0
			for seed := uint64(1); events < enough; seed++ {
				w := newWorld(seed, m)
				violated := simulate(w)
				events += w.events
				if violated != "" {
					t.Logf("found after %d events, with seed %d: %s", events, seed, violated)
					return
				}
			}
			t.Errorf("the mutation was not detected in %d events", events)
		})
	}
}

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

// planted are faults of gangd's own: the play has what gangd would do if it left out one
// of its checks. The zero value is gangd as it is.
type planted struct {
	// noFence: transactions do not check who leads.
	noFence bool
	// noAdmission: who asks to be let in is let in.
	noAdmission bool
	// noBarrier: once one member is ready, all are taken for ready.
	noBarrier bool
	// noManifest: what was saved counts without a manifest, as far as it is there.
	noManifest bool
	// noLook: a leader does not look whether Consul was set back.
	noLook bool
	// noStrays: jobs of lanes that have no record stay in Nomad.
	noStrays bool
	// noUndo: what the engine tried for a gang that does not fit stays taken.
	noUndo bool
	// noGate: keepers write to the blob store without contact with the leader.
	noGate bool
	// noWrite: a lane becomes busy in memory only.
	noWrite bool
}

// ops are those of a transaction of a term.
func (p planted) ops(ops api.TxnOps) api.TxnOps {
	if !p.noFence {
		return ops
	}
	ops[2].KV.Verb = api.KVSet // the log's head, which was compared, too
	return ops[2:]
}

// heard is called before a core hears of a node.
func (p planted) heard(s *server, in msg.Input) {
	switch in := in.(type) {
	case msg.KeeperAdmit:
		if p.noAdmission && in.State == msg.KeeperNew {
			to, order := linkadapter.Order(msg.AdmitLane{To: in.Keeper, OpenedFor: new(msg.StartRun)}, "")
			s.order(to, order)
		}
	case msg.KeeperReady:
		if !p.noBarrier {
			return
		}
		for _, st := range s.streams {
			if st.keeper != (link.Keeper{}) {
				s.term.observe(msg.KeeperReady{Keeper: msg.Keeper(st.keeper)})
			}
		}
	}
}

// purges reports whether a purge is left out.
func (p planted) purges(w *world, a msg.PurgeLane) bool {
	return p.noStrays && w.lane(a.Lane).record == noRecord
}

// stepped is called after a step of a core.
func (p planted) stepped(t *term, happened []msg.Input) {
	submits := func(in msg.Input) bool { _, is := in.(msg.SubmitRequest); return is }
	if !p.noUndo || !slices.ContainsFunc(happened, submits) {
		return
	}
	c := t.core.Cluster()
	for _, n := range c.Nodes() {
		if free := n.Free(); free != 0 {
			c.Mark()
			c.Take(n, free, gang.Need{})
			c.Commit()
			return
		}
	}
}

// Each check that gangd makes is needed, and a play finds out where one is left out.
func TestPlantedFaultsAreFound(t *testing.T) {
	const enough = 2_000_000 // events
	for name, p := range map[string]planted{
		"no fence in transactions":             {noFence: true},
		"no write gate":                        {noGate: true},
		"no write of a changed record":         {noWrite: true},
		"no admission":                         {noAdmission: true},
		"no start barrier":                     {noBarrier: true},
		"no manifests of checkpoints":          {noManifest: true},
		"no undo of a trial that failed":       {noUndo: true},
		"no look whether Consul was set back":  {noLook: true},
		"no purge of lanes that are forgotten": {noStrays: true},
	} {
		play := (*world).play
		if p.noLook || p.noStrays {
			play = (*world).playSetBack
		}
		if p.noGate {
			play = (*world).simulateIsolation
		}
		t.Run(name, func(t *testing.T) {
			events := 0
			for seed := uint64(1); events < enough; seed++ {
				w := newWorld(seed, p)
				broken := play(w)
				events += w.events
				if broken != "" {
					t.Logf("found after %d events, in the play of seed %d: %s", events, seed, broken)
					return
				}
			}
			t.Errorf("%d events have not shown it", events)
		})
	}
}

package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

func TestRebuiltLane_ClosesAfterItsKeeperVanishes(t *testing.T) {
	w := readyWorld(t, 1, 1, 1)
	_, keepers := w.startGang(1, simSpec(8, 8))
	k := keepers[0]
	delete(w.keepers, k.lane)
	w.kv[gang.LaneKey(k.node.id, k.lane)] = []byte("{")
	w.restart(1)
	w.send(msg.KeeperAdmit{Keeper: k.id(), State: msg.KeeperBusy, Run: k.run, Protocol: gang.LinkProtocol})
	w.send(msg.KeeperGone{Keeper: k.id()})
	w.elapse(time.Hour)
	if l := w.core.lanes.Get(k.lane); l != nil && l.State() != gang.LaneClosed {
		t.Errorf("lane = %+v", l.Record())
	}
}

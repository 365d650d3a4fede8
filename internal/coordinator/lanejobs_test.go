package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// A new leader opens lanes while it lists Nomad's jobs, which takes long on a large cluster.
func TestJobList_ClosesOnlyLanesOpenedBeforeTheList(t *testing.T) {
	for name, c := range map[string]struct {
		age          time.Duration
		keepsRunning bool
	}{
		"requested before the lane opened": {time.Minute, true},
		"requested after the lane opened":  {0, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := readyWorld(t, 34, 1, 1)
			id, _ := w.startGang(1, simSpec(8, 8))
			w.now = w.now.Add(2 * blockedLaneTimeout)
			w.send(msg.LaneJobsListed{Age: c.age})
			if state := w.state(id); (state == gang.Running) != c.keepsRunning {
				t.Errorf("the gang is %s after a list without its lane", state)
			}
		})
	}
}

func TestUnadmittedLaneEnd_SpendsARetryUnlessLeaderChanged(t *testing.T) {
	for _, failover := range []bool{false, true} {
		w := readyWorld(t, 34, 1, 1)
		w.blockKeepers()
		id := w.submit(simSpec(8, 8))
		if failover {
			w.restart(1)
		}
		l := w.core.gangs.Get(id).Lanes()[0]
		w.send(msg.LaneJobChanged{Job: msg.LaneJob{Job: l.Job(), Lane: l.ID(), Allocation: "a", Ended: true, Failed: true}})
		if failover {
			w.wantVerdict(id, failure.LeaderUnavailable, gang.PartyService, 0)
		} else {
			w.wantVerdict(id, failure.NotReady, gang.PartyGang, 1)
		}
	}
}

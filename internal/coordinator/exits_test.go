package coordinator

import (
	"fmt"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/checkpoints"
	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// outages holds the ways in which the leader can lose contact with the members' hosts.
var outages = map[string]func(*world, []*simKeeper){
	"failover": func(w *world, keepers []*simKeeper) {
		for _, k := range keepers {
			k.disconnected = true
			k.node.silent = true
		}
		w.restart(2)
		w.flush()
	},
	"partition": func(w *world, keepers []*simKeeper) { w.disconnect(keepers...) },
}

func TestExit_IsFinalAlthoughAPreemptionFollows(t *testing.T) {
	for _, c := range []struct{ members, code int }{{1, 0}, {2, 0}, {1, 7}, {2, 7}} {
		preempted := func(t *testing.T) (*world, gang.ID, []*simKeeper) {
			w, id, keepers := programWorld(t, 2, c.members)
			for _, k := range keepers {
				k.hung = true // the keeper does not act on the stop order yet
			}
			w.forcePreemption(id, scheduler.Hard)
			w.wantAttempt(id, gang.Preempting, 1)
			return w, id, keepers
		}
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			w, id, keepers := preempted(t)
			for _, k := range keepers {
				w.exitAndReport(k, c.code)
			}
			w.wantOwnExit(id, keepers, c.code)
		})
		t.Run(fmt.Sprintf("%+v across a failover", c), func(t *testing.T) {
			w, id, keepers := preempted(t)
			outages["failover"](w, keepers)
			for _, k := range keepers {
				w.send(w.exitUnreported(k, c.code))
			}
			for _, k := range keepers {
				w.reconnectNode(k.node)
			}
			w.wantOwnExit(id, keepers, c.code)
		})
	}
}

func TestExit_OfOnlySomeMembersDoesNotSurviveAPreemption(t *testing.T) {
	w, id, keepers := programWorld(t, 2, 2)
	w.exitAndReport(keepers[0], 0)
	w.flush()
	w.forcePreemption(id, scheduler.Hard)
	w.await(id, gang.Queued)
	if r := w.core.gangs.Get(id).Record(); r.Exited != nil || len(r.PartialAttempts()) != 1 {
		t.Errorf("the record is %+v", r)
	}
}

func TestExit_OfOneMemberDoesNotPreventPreemption(t *testing.T) {
	w := warmWorld(t, 35, 2, 2)
	w.noProtocol = true
	w.runSteps = 1_000_000
	id, keepers := w.startGang(2, tierSpec("background", 16, 8))
	k := keepers[1]
	w.send(msg.KeeperResult{Keeper: k.id(), Run: k.run, Exited: true})
	w.send(msg.KeeperEnded{Keeper: k.id(), Run: k.run, Outcome: msg.OutcomeSucceeded}) // its lane stays open
	k.run = msg.Run{}
	w.flush()

	urgent := w.submit(tierSpec("interactive", 16, 8))
	w.await(urgent, gang.Running)
	w.wantAttempt(id, gang.Queued, 1)
}

// restartAfterSignalExit lets member 0 exit with 0 just after a periodic save. No keeper receives the stop.
func restartAfterSignalExit(t *testing.T, members int) (*world, gang.ID, []*simKeeper) {
	w, id, keepers := programWorld(t, members, members)
	for _, k := range keepers {
		k.hung = true
	}
	w.send(msg.KeeperInterrupted{Keeper: keepers[0].id(), Run: keepers[0].run, Message: "exited with code 0"})
	w.transition(func() {
		w.core.stopper.Preempt(w.core.gangs.Get(id), scheduler.Stop{Cause: checkpoints.CauseSignalExit}, scheduler.Hard)
	})
	return w, id, keepers
}

func TestExit_IsFinalAlthoughAPeerAnswersASignal(t *testing.T) {
	w, id, keepers := restartAfterSignalExit(t, 2)
	w.exitAndReport(keepers[1], 137)
	keepers[0].hung = false
	w.await(id, gang.Failed)
	w.wantOwnExit(id, keepers, 137)
}

func TestExit_ThatTheStopOfAPeerMayHaveCausedIsNoFailure(t *testing.T) {
	w, id, keepers := restartAfterSignalExit(t, 3)
	w.exitAndReport(keepers[2], 1)
	w.wantAttempt(id, gang.Preempting, 1)
}

func TestExit_AfterTheCheckpointSignalKilledAPeerIsNoFailure(t *testing.T) {
	w, id, keepers := programWorld(t, 3, 3)
	for _, k := range keepers {
		k.hung = true
	}
	w.send(msg.KeeperInterrupted{Keeper: keepers[0].id(), Run: keepers[0].run, Signal: 10, Message: "killed by SIGUSR1"})
	w.exitAndReport(keepers[1], 1)
	w.exitAndReport(keepers[2], 1)
	w.wantAttempt(id, gang.Preempting, 1)
	if failures := w.core.gangs.Get(id).Failures(); failures != 0 {
		t.Errorf("the gang has used %d retries", failures)
	}
}

func TestExit_OfMemberZeroSurvivesAPreemptionIfItEndsTheGang(t *testing.T) {
	w := endlessWorld(t, 2)
	w.noProtocol = true
	spec := simSpec(16, 8)
	spec.Tier = "background"
	spec.EndWithMemberZero = true
	id, keepers := w.startGang(2, spec)
	keepers[0].hung = true // the keeper does not act on the stop order yet
	w.forcePreemption(id, scheduler.Hard)
	w.exitAndReport(keepers[0], 0)
	w.wantOwnExit(id, keepers[:1], 0)
}

// Member 1 exits first. Its peer fails as a consequence, or succeeds too.
func TestRecordedExits_DecideInAnyOrder(t *testing.T) {
	orders := map[string][]string{
		"Nomad first":           {"nomad", "host 1", "host 0"},
		"Nomad last":            {"host 1", "host 0", "nomad"},
		"the peer's host first": {"host 0", "nomad", "host 1"},
		"Nomad never reports":   {"host 0", "host 1"},
	}
	for outage, begin := range outages {
		for name, order := range orders {
			for _, code := range []int{0, 7} {
				t.Run(fmt.Sprintf("%s/%s/exit code %d", outage, name, code), func(t *testing.T) {
					w, id, keepers := programWorld(t, 5, 2)
					begin(w, keepers)
					first := w.exitUnreported(keepers[1], code)
					second := w.exitUnreported(keepers[0], min(code, 1))
					for _, source := range order {
						w.runWithReports(30 * time.Second)
						switch source {
						case "nomad":
							w.send(first)
							w.send(second)
						case "host 0":
							w.reconnectNode(keepers[0].node)
						case "host 1":
							w.reconnectNode(keepers[1].node)
						}
					}
					w.wantOwnExit(id, keepers, code)
				})
			}
		}
	}
}

func TestRecordedExit_StopsAPeerThatReconnects(t *testing.T) {
	w, id, keepers := programWorld(t, 5, 2)
	outages["failover"](w, keepers)
	w.send(w.exitUnreported(keepers[1], 7))
	w.reconnectNode(keepers[1].node)
	w.runWithReports(30 * time.Second)
	w.reconnectNode(keepers[0].node)
	w.wantOwnExit(id, keepers, 7)
}

func TestRecordedExit_DoesNotHideALostPeer(t *testing.T) {
	w, id, keepers := programWorld(t, 5, 2)
	outages["failover"](w, keepers)
	w.send(w.exitUnreported(keepers[1], 1))
	w.reconnectNode(keepers[1].node)
	w.runWithReports(130 * time.Second)
	w.wantVerdict(id, failure.NodeLost, gang.PartyNode, 1)
	w.await(id, gang.Running)
}

func TestRecordedExit_IsNotAwaitedForever(t *testing.T) {
	for name, hostReturns := range map[string]bool{"the host has no recorded exit": true, "the host is gone": false} {
		t.Run(name, func(t *testing.T) {
			w, id, keepers := programWorld(t, 5, 1)
			outages["failover"](w, keepers)
			w.send(w.exitUnreported(keepers[0], 137))
			keepers[0].node.spool = simSpool{}
			if hostReturns {
				w.reconnectNode(keepers[0].node)
				w.flush()
			} else {
				w.runWithReports(130 * time.Second)
			}
			w.wantVerdict(id, failure.NodeLost, gang.PartyNode, 1)
		})
	}
}

func TestExit_RefundsTheRetryOfAKeeperThatDiesAfterIt(t *testing.T) {
	w, id, keepers := programWorld(t, 1, 1)
	k := keepers[0]
	w.send(w.exit(k, 0)[0])
	w.send(msg.KeeperGone{Keeper: k.id()})
	w.endKeeper(k, nil)
	w.upload(k, k.run)
	w.await(id, gang.Succeeded)
	if g := w.core.gangs.Get(id); g.Attempt() != 1 || g.Failures() != 0 {
		t.Errorf("attempt %d after %d failures", g.Attempt(), g.Failures())
	}
}

func TestRecordedExit_OvertakesABrokenStream(t *testing.T) {
	for _, nomadFirst := range []bool{false, true} {
		w, id, keepers := programWorld(t, 5, 1)
		k := keepers[0]
		w.send(msg.HostSilent{UUIDs: k.node.uuids})
		ended := w.exitUnreported(k, 7)
		if nomadFirst {
			w.send(ended)
		}
		w.reconnectNode(k.node)
		w.flush()
		w.send(ended)
		w.wantOwnExit(id, keepers, 7)
	}
}

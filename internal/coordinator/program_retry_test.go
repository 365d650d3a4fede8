package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// runWithoutProgramRetry starts an ordinary program on two of three nodes.
func runWithoutProgramRetry(t *testing.T) (*world, gang.ID, []*simKeeper) {
	w := endlessWorld(t, 3)
	w.noProtocol = true
	spec := simSpec(16, 8)
	spec.InfraRetries = 3
	spec.NoProgramRetry = true
	id, keepers := w.startGang(2, spec)
	return w, id, keepers
}

func exitOf(k *simKeeper, code int) msg.KeeperError {
	return msg.KeeperError{Keeper: k.id(), Run: k.run, Class: gang.ClassExit, Retryable: true, Message: "exited", ExitCode: code}
}

func TestNoProgramRetry_FailsWithTheFirstExitCode(t *testing.T) {
	for name, c := range map[string]struct {
		end  func(*simKeeper) msg.Input
		code int
	}{
		"exit":   {func(k *simKeeper) msg.Input { return exitOf(k, 7) }, 7},
		"signal": {func(k *simKeeper) msg.Input { return msg.KeeperRankExit{Keeper: k.id(), Run: k.run, ExitCode: 139} }, 139},
	} {
		t.Run(name, func(t *testing.T) {
			w, id, keepers := runWithoutProgramRetry(t)
			w.send(c.end(keepers[1]))
			w.send(exitOf(keepers[0], 1))
			w.await(id, gang.Failed)
			attempts := w.core.gangs.Get(id).Attempts()
			if len(attempts) != 1 || attempts[0].ExitCode != c.code {
				t.Errorf("attempts are %+v; want one with exit code %d", attempts, c.code)
			}
		})
	}
}

// A lost member's peer exits with an error of its own, which may be reported first.
func TestNoProgramRetry_RetriesALostNode(t *testing.T) {
	for name, scenario := range map[string]func(w *world, lost, peer *simKeeper){
		"silent, then the peer exits": func(w *world, lost, peer *simKeeper) {
			w.disconnect(lost)
			w.send(exitOf(peer, 1))
		},
		"the peer exits, then silent": func(w *world, lost, peer *simKeeper) {
			lost.disconnected = true
			w.send(exitOf(peer, 1))
			w.disconnect(lost)
		},
		"the peer exits, then the keeper's death is reported": func(w *world, lost, peer *simKeeper) {
			lost.disconnected = true
			w.send(exitOf(peer, 1))
			w.send(msg.KeeperGone{Keeper: lost.id()})
			w.endKeeper(lost, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, id, keepers := runWithoutProgramRetry(t)
			scenario(w, keepers[1], keepers[0])
			g := w.core.gangs.Get(id)
			w.until(2, "the peer has closed", func() bool { return w.keepers[keepers[0].lane] == nil })
			w.wait(time.Minute)
			w.until(2, "a retry or the gang's end", func() bool { return g.Attempt() == 2 || g.State().Terminal() })
			w.wantVerdict(id, failure.NodeLost, gang.PartyNode, 1)
			if g.State().Terminal() || g.Attempts()[0].ExitCode != 0 {
				t.Errorf("the gang is %s after %+v", g.State(), g.Attempts())
			}
		})
	}
}

func TestCancelOrder_SaysWhetherTheGangRestarts(t *testing.T) {
	for name, c := range map[string]struct {
		input    func(w *world, id gang.ID, first *simKeeper) msg.Input
		restarts bool
	}{
		"the program fails": {func(_ *world, _ gang.ID, k *simKeeper) msg.Input { return exitOf(k, 7) }, false},
		"a cancel":          {func(w *world, id gang.ID, _ *simKeeper) msg.Input { return w.cancelRequest(id) }, false},
		"a lost member":     {func(_ *world, _ gang.ID, k *simKeeper) msg.Input { return msg.KeeperClosed{Keeper: k.id()} }, true},
	} {
		t.Run(name, func(t *testing.T) {
			w, id, keepers := runWithoutProgramRetry(t)
			w.send(c.input(w, id, keepers[0]))
			if got := dispositionOf(w.core.gangs.Get(id)) == lanes.RunRestarts; got != c.restarts {
				t.Errorf("restarts: %t", got)
			}
		})
	}
}

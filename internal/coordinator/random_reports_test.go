package coordinator

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// A node with a stolen token, or a buggy keeper, can send any report about its lane's run, in any order. The leader
// must not crash, because its successor would receive the same reports.
func TestRandomKeeperReports_CauseNoFault(t *testing.T) {
	for seed := range uint64(1000) {
		rng := rand.New(rand.NewPCG(seed, 1))
		w := readyWorld(t, seed, 4, 2)
		spec := simSpec(8<<rng.IntN(2), 8)
		spec.Checkpoint = &gang.Checkpoint{}
		w.submit(spec)
		for range rng.IntN(120) {
			w.advance(2)
		}
		var reports []msg.Input
		step := func(in msg.Input) {
			reports = append(reports, in)
			defer func() {
				if why := recover(); why != nil {
					t.Fatalf("seed %d: %v\n%s", seed, why, formatInputs(reports))
				}
			}()
			for _, a := range w.core.Step(w.now, in).Actions {
				if f, is := a.(msg.Fault); is {
					t.Fatalf("seed %d: %v\n%s", seed, f.Err, formatInputs(reports))
				}
			}
		}
		for range 1 + rng.IntN(5) {
			if all := w.core.lanes.All(); len(all) > 0 {
				step(randomReport(rng, all[rng.IntN(len(all))]))
			}
		}
		for pause := 100 * time.Millisecond; pause < time.Hour; pause *= 2 {
			w.now = w.now.Add(pause)
			step(msg.Tick{})
		}
	}
}

func formatInputs(reports []msg.Input) (out string) {
	for _, in := range reports {
		out += fmt.Sprintf("%T%+v\n", in, in)
	}
	return out
}

// randomReport returns a report that the lane's keeper could send about its run, true or not.
func randomReport(rng *rand.Rand, l *lanes.Lane) msg.Input {
	k := l.Keeper()
	run := l.Run()
	n := rng.IntN(12)
	culprit := rng.IntN(20) - 2
	reports := []msg.Input{
		msg.KeeperAdmit{Keeper: k, Address: "10.0.0.1", State: msg.KeeperState(rng.IntN(int(msg.KeeperClosing) + 1)), Run: run},
		msg.KeeperGone{Keeper: k},
		msg.KeeperReady{Keeper: k},
		msg.KeeperParking{Keeper: k, Model: []string{l.Model(), "other", version1}[n%3], Parking: gang.Parking{Slots: n, Models: []gang.ParkedModel{{Model: "b", Loading: n%2 == 0}}}},
		msg.KeeperModelReady{Keeper: k, Model: []string{l.Model(), "other", version1}[n%3]},
		msg.KeeperSwitchFailed{Keeper: k, Run: run, Class: []string{msg.ClassBadModel, "load"}[n%2], Closing: n%3 == 0},
		msg.KeeperAccepted{Keeper: k, Run: run, MasterPort: n, OrdinaryProgram: n%2 == 0},
		msg.KeeperStage{Keeper: k, Run: run, Rank: culprit, Stage: "denoise"},
		msg.KeeperStep{Keeper: k, Run: run, N: n, RankStep: msg.RankStep{Rank: culprit, I: 3 * n, CRC: uint32(n)}},
		msg.KeeperSaved{Keeper: k, Run: run, Step: n},
		msg.KeeperMissed{Keeper: k, Run: run, Done: n},
		msg.KeeperCommitted{Keeper: k, Run: run, Step: n},
		msg.KeeperResult{Keeper: k, Run: run, Artifact: &gang.Artifact{Key: gang.ResultPrefix(run.Gang) + "x", SHA256: "x"}},
		msg.KeeperError{Keeper: k, Run: run, Rank: culprit, Class: msg.ClassDisputed, Retryable: n%2 == 0, Culprit: &culprit, GoodStep: n},
		msg.KeeperRankExit{Keeper: k, Run: run, Rank: culprit},
		msg.KeeperEnded{Keeper: k, Run: run, Outcome: msg.Outcome(rng.IntN(int(msg.OutcomeYielded) + 1)), Closing: n%2 == 0},
		msg.KeeperRefused{Keeper: k, Run: run},
		msg.KeeperClosed{Keeper: k, ByNomad: n%2 == 0, NoProgram: n%3 == 0},
	}
	return reports[rng.IntN(len(reports))]
}

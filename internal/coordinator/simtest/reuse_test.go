package simtest

import (
	"bytes"
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	real "github.com/gangd/gangd/plugins/driver/keeper/machine"
)

// addOverrides turns a third of the worlds into parameter sweeps. In those, most gangs override the template's
// command, and some have further overrides that prevent the reuse of a lane.
func (w *world) addOverrides(spec *gang.Spec, steps int) {
	if w.seed%3 != 2 || w.users.extraSteps > 0 || spec.Checkpoint != nil || steps%8 == 0 {
		return
	}
	spec.Template = "script"
	spec.Overrides = &gang.Overrides{Command: fmt.Sprint("train-", steps)}
	if steps%4 != 1 {
		spec.GPUs = 8 * (1 + steps%2)
		spec.GPUsPerNode = 8
		spec.MembersPerNode = 0
		spec.Elastic = nil
	}
	if steps%7 == 0 {
		spec.Overrides.Processes = "gpu"
	}
	if steps%11 == 0 {
		spec.Reuse = gang.ReuseNever
		spec.Overrides.Command = "alone"
	}
	w.must((&gang.OverridePolicy{Allow: gang.OverrideNames}).Admit(spec, true))
}

// checkPrepare checks that a lane is only prepared again when it is clean, and only for the same tenant.
func (k *keeper) checkPrepare(a real.Prepare) {
	if before := k.preparedFor; before != nil {
		k.w.counts["lanes reset and reused"]++
		has := func(r *linkpb.Run, text string) bool { return bytes.Contains(r.GetOverrides(), []byte(text)) }
		if k.dirty || before.GetTenant() != a.For.GetTenant() ||
			has(before, "alone") || has(a.For, "alone") || has(before, "processes") != has(a.For, "processes") {
			k.w.failf("%s was prepared for %v, and now for %v", k, before, a.For)
		}
	}
	k.preparedFor = a.For
	k.dirty = true
}

// checkPrepared checks that a run has its own overrides and not another run's.
func (k *keeper) checkPrepared(run *linkpb.Run) {
	if len(run.GetOverrides())+len(k.preparedFor.GetOverrides()) > 0 && (!k.dirty || real.AttemptOf(run) != real.AttemptOf(k.preparedFor)) {
		k.w.failf("%s runs %v, but was prepared for %v", k, run, k.preparedFor)
	}
}

// sweepWorlds simulates worlds in which most gangs can reuse lanes, and returns how many lanes were reused.
func sweepWorlds(t *testing.T, worlds uint64, simulate func(*world)) (reused int) {
	for seed := range worlds {
		w := newWorld(3*seed+2, mutation{})
		w.rules.LaneIdle = time.Minute
		w.rules.MaxFinished = 1000
		w.users.edit = func(s *gang.Spec) {
			if s.Tenant == "default" {
				s.Tenant = "a"
			}
			s.Checkpoint = nil
			if s.Overrides == nil {
				w.addOverrides(s, 2+w.rng.IntN(2))
			}
		}
		if violated := w.catchViolation(func() {
			simulate(w)
			w.stopFaults()
			w.runUntilIdle(2 * time.Hour)
			w.checkEnds()
		}); violated != "" {
			t.Fatalf("seed %d: %s\n%s", w.seed, violated, w.trace.tail())
		}
		reused += w.counts["lanes reset and reused"]
	}
	return reused
}

var sweeps = flag.Uint64("drill.sweeps", 8, "drill: how many worlds each test of lane reuse simulates")

func TestReuse_LosesNothingUnderFaults(t *testing.T) {
	if reused := sweepWorlds(t, *sweeps, func(w *world) { w.runWorkload(30, 10) }); reused < 50 {
		t.Errorf("only %d lanes were reused", reused)
	}
}

// The leader crashes at any point between the decision and the end of a gang in reused lanes.
func TestReuse_FailoverSpendsNoRetry(t *testing.T) {
	reused := sweepWorlds(t, *sweeps, func(w *world) {
		w.stopFaults()
		spec := gang.Spec{Name: "g", Template: "script", Tenant: "a", Tier: "production", GPUs: 16, GPUsPerNode: 8, Params: []byte(`{"steps":1}`)}
		spec.Overrides = &gang.Overrides{Command: "train"}
		w.must((&gang.OverridePolicy{Allow: gang.OverrideNames}).Admit(&spec, true))
		for range 10 {
			w.runToSuccess(spec)
			leader := w.decidingLeader()
			before := w.countStored("gangs/")
			leader.observe(msg.SubmitRequest{Specs: []gang.Spec{spec}, Templates: map[string]msg.Template{"script": {Version: w.nomad.version}}})
			for w.countStored("gangs/") == before {
				w.step()
			}
			for range w.rng.IntN(40) {
				w.step()
			}
			leader.crash()
			w.eventually("all gangs succeed", func() bool { return w.countStored("gangs/", "state", string(gang.Succeeded)) == before+1 })
		}
	})
	if reused < 50 {
		t.Errorf("only %d lanes were reused", reused)
	}
}

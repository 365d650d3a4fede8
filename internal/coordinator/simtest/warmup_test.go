package simtest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

func (wr *writer) submitWarmups(a msg.SubmitWarmups) {
	wr.call("warmup/"+a.Spec.Model, &serviceCall{to: atNomad, do: func() (any, error) { return wr.w.nomad.template(a.Spec.Template) }, done: func(out any, err error) msg.Input {
		if version, _ := out.(uint64); err == nil {
			wr.observe(msg.SubmitRequest{
				Specs: slices.Repeat([]gang.Spec{a.Spec}, a.Count), Templates: map[string]msg.Template{a.Spec.Template: {Version: version}},
			})
		}
		return msg.WarmupsSubmitted{Model: a.Spec.Model, Err: err}
	}})
}

// simulateRegistry periodically sends the current value of d to the leader.
func (w *world) simulateRegistry(d *catalog.Declaration) {
	w.after(2*time.Second, func() { w.simulateRegistry(d) })
	if t := w.leader(); t != nil {
		t.observe(msg.ModelsDeclared{Declaration: *d})
	}
}

// countStored counts the records under a key prefix that have all the given fields. pairs alternates field names and values.
func (w *world) countStored(keyPrefix string, pairs ...string) (n int) {
	for key, pair := range w.store.pairs {
		matches := strings.HasPrefix(key, prefix+keyPrefix)
		for i := 0; matches && i < len(pairs); i += 2 {
			matches = jsonField(pair.Value, pairs[i]) == pairs[i+1]
		}
		if matches {
			n++
		}
	}
	return n
}

func (w *world) eventually(what string, done func() bool) {
	for limit := w.now.Add(30 * time.Minute); !done(); w.runFor(time.Second) {
		if w.now.After(limit) {
			w.failf("timed out waiting for: %s", what)
		}
	}
}

// warmupWorlds calls simulate for a few seeds, each with a world that has the model "wan", and the spec of a gang that uses it.
func warmupWorlds(t *testing.T, minWarm int, simulate func(*world, gang.Spec)) {
	for seed := range uint64(6) {
		w := newWorld(seed+1, mutation{})
		w.rules.LaneIdle = 10 * time.Second
		w.rules.MaxFinished = 1000
		w.rules.Rules.Models = []scheduler.Model{{Name: "wan", MinWarm: minWarm}}
		w.stopFaults()
		spec := gang.Spec{
			Name: "g", Template: "ddim", Model: "wan", Tenant: "a", Tier: "production", GPUs: 8, GPUsPerNode: 8, InfraRetries: 100, Params: []byte(`{"steps":3}`),
		}
		if violated := w.catchViolation(func() { simulate(w, spec) }); violated != "" {
			t.Fatalf("seed %d: %s\n%s", w.seed, violated, w.trace.tail())
		}
	}
}

func (w *world) decidingLeader() (t *term) {
	w.eventually("a leader schedules", func() bool { t = w.leader(); return t != nil && t.core.View().Deciding() })
	return t
}

func (w *world) runToSuccess(spec gang.Spec) {
	succeeded := func() int { return w.countStored("gangs/", "tenant", spec.Tenant, "state", string(gang.Succeeded)) }
	before := succeeded()
	w.decidingLeader().observe(msg.SubmitRequest{Specs: []gang.Spec{spec}, Templates: map[string]msg.Template{spec.Template: {Version: w.nomad.version}}})
	w.eventually("a gang of "+spec.Model+" succeeds", func() bool { return succeeded() > before })
}

func TestMinWarm_IsReachedAndRestored(t *testing.T) {
	const lanes = 3
	warmupWorlds(t, lanes, func(w *world, spec gang.Spec) {
		settles := func(when string) {
			w.eventually(fmt.Sprint(lanes, " warm lanes ", when), func() bool {
				return w.countStored("lanes/", "model", "wan", "state", string(gang.LaneIdle), "gang", "") == lanes && w.countStored("lanes/") == lanes &&
					w.countStored("gangs/", "state", string(gang.Queued)) == 0
			})
		}
		w.simulateRegistry(new(catalog.Declaration))
		w.runToSuccess(spec)
		settles("after the first gang")

		evictor := spec
		evictor.Model = "other"
		evictor.GPUs = 8 * len(w.nodes)
		evictor.Topology.Require = gang.RequireNone
		w.runToSuccess(evictor)
		w.decidingLeader().crash()
		settles("after an eviction and a failover")

		w.runWorkload(4, 10)
		w.stopFaults()
		w.runFor(2 * time.Minute)
		settles("after faults")
	})
}

func TestRollout_WarmupsEndWithIt(t *testing.T) {
	warmupWorlds(t, 0, func(w *world, spec gang.Spec) {
		spec.Model = "wan@aaaa"
		declared := &catalog.Declaration{Warming: []catalog.WarmTarget{{Spec: spec, Lanes: len(w.nodes) + 2}}}
		w.simulateRegistry(declared)
		for range 2 {
			w.eventually("every node is warm, and two warm-ups wait", func() bool {
				t := w.leader()
				return t != nil && t.core.View().Warmth(spec.Model) == catalog.Warmth{Ready: len(w.nodes), Pending: 2}
			})
			w.decidingLeader().crash()
		}
		declared.Warming = nil // the rollout is rolled back while no agent leads
		w.runUntilIdle(10 * time.Minute)
		w.checkEnds()
		if w.countStored("gangs/", "tenant", gang.WarmupTenant, "state", string(gang.Cancelled)) == 0 {
			w.failf("no warm-up was cancelled")
		}
	})
}

package staging

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

var otherModel = gang.Pin{Kind: gang.PinModel, Name: "other", Digest: strings.Repeat("c", 64), Bytes: 4 << 30}

// newContention returns a fixture with two tiers, a tenant with a quota, and one node that has the model on disk.
func newContention(t *testing.T) *fixture {
	f := newFixture(t, 6<<30)
	f.engine = scheduler.New(scheduler.Config{
		Tiers:   []scheduler.Tier{{Name: "high", Priority: 2, Preempts: []string{"low"}, Grace: time.Hour}, {Name: "low", Priority: 1}},
		Tenants: []scheduler.Tenant{{Name: "capped", Weight: 1, MaxGPUs: 1}},
	})
	f.stager = New(f.engine, weights.DefaultSettings(), func(gang.ID) gang.State { return gang.Queued })
	f.join("a")
	f.report("a", ready(model))
	return f
}

func (f *fixture) enqueue(id gang.ID, tenant, tier string, pins ...gang.Pin) {
	spec := &gang.Spec{Tenant: tenant, Tier: tier, GPUs: 1, Derived: gang.Derived{Pins: pins}, Estimate: time.Hour}
	f.step(scheduler.Submit{Gang: scheduler.Gang{ID: id, Attempt: 1, Spec: spec, Within: f.stager.Track(f.now, id, spec)}})
}

// keepsModel reports whether node a must keep the model while it downloads the other one.
func (f *fixture) keepsModel() bool {
	f.Helper()
	fetches := f.orders["a"].Fetches
	if len(fetches) != 1 || fetches[0].Digest != otherModel.Digest {
		f.Fatalf("the node downloads %+v", fetches)
	}
	return slices.Contains(fetches[0].Keep, model.Digest)
}

func TestAPreemptingGangKeepsItsWeights(t *testing.T) {
	f := newContention(t)
	f.enqueue("victim", "t", "low")
	f.step(scheduler.Began{ID: "victim", Attempt: 1})
	f.enqueue("urgent", "t", "high", model)
	if reason, _, _ := f.engine.Explainer(f.now).Reason("urgent"); reason.Code != client.WaitVictims {
		t.Fatalf("the gang waits with %+v", reason)
	}
	f.enqueue("later", "t", "low", otherModel)
	if !f.keepsModel() {
		t.Error("the weights may be evicted during the victim's grace period")
	}
}

func TestAGangOverQuotaKeepsNoWeights(t *testing.T) {
	for tenant, want := range map[string]bool{"capped": false, "t": true} {
		f := newContention(t)
		f.enqueue("running", "capped", "high")
		f.enqueue("next", tenant, "high", model)
		f.enqueue("later", "t", "low", otherModel)
		if f.keepsModel() != want {
			t.Errorf("tenant %s: its weights are kept: %t", tenant, !want)
		}
	}
}

func TestAGangWithoutSuitableNodesKeepsNoWeights(t *testing.T) {
	for _, everywhere := range []bool{true, false} {
		f := newContention(t)
		if !everywhere {
			f.join("without a cache")
		}
		spec := &gang.Spec{Tenant: "t", Tier: "high", GPUs: 1, Derived: gang.Derived{Pins: gang.Pins{model}}}
		within := append(f.stager.Track(f.now, "confined", spec), "none")
		f.step(scheduler.DefineSet{Name: "none"}, scheduler.Submit{Gang: scheduler.Gang{ID: "confined", Attempt: 1, Spec: spec, Within: within}})
		f.enqueue("later", "t", "low", otherModel)
		if f.keepsModel() {
			t.Errorf("on every node: %t: the weights of a gang that cannot start are kept", everywhere)
		}
	}
}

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

// newContentionFixture returns a fixture with two tiers, a tenant with a quota, and one node that has the model on disk.
func newContentionFixture(t *testing.T) *fixture {
	f := newFixture(t, 6<<30)
	f.engine = scheduler.New(scheduler.Config{
		Tiers:   []scheduler.Tier{{Name: "high", Priority: 2, Preempts: []string{"low"}, Grace: time.Hour}, {Name: "low", Priority: 1}},
		Tenants: []scheduler.Tenant{{Name: "capped", Weight: 1, MaxGPUs: 1}},
	})
	f.stager = New(f.engine, weights.DefaultSettings(), func(gang.ID) gang.State { return gang.Queued })
	f.join("a")
	f.report("a", readyCopy(model))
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
		f.Fatalf("node a downloads %+v, want only the other model", fetches)
	}
	return slices.Contains(fetches[0].Keep, model.Digest)
}

func TestKeep_ProtectsWeightsOfPreemptingGang(t *testing.T) {
	f := newContentionFixture(t)
	f.enqueue("victim", "t", "low")
	f.step(scheduler.Began{ID: "victim", Attempt: 1})
	f.enqueue("urgent", "t", "high", model)
	if reason, _, _ := f.engine.Explainer(f.now).Reason("urgent"); reason.Code != client.WaitVictims {
		t.Fatalf("the wait reason is %+v, want WaitVictims", reason)
	}
	f.enqueue("later", "t", "low", otherModel)
	if !f.keepsModel() {
		t.Error("the weights may be evicted during the victim's grace period")
	}
}

func TestKeep_OmitsWeightsOfGangOverQuota(t *testing.T) {
	for tenant, want := range map[string]bool{"capped": false, "t": true} {
		f := newContentionFixture(t)
		f.enqueue("running", "capped", "high")
		f.enqueue("next", tenant, "high", model)
		f.enqueue("later", "t", "low", otherModel)
		if f.keepsModel() != want {
			t.Errorf("tenant %s: keepsModel() = %t, want the opposite", tenant, !want)
		}
	}
}

func TestKeep_OmitsWeightsOfUnplaceableGang(t *testing.T) {
	for _, everywhere := range []bool{true, false} {
		f := newContentionFixture(t)
		if !everywhere {
			f.join("without a cache")
		}
		spec := &gang.Spec{Tenant: "t", Tier: "high", GPUs: 1, Derived: gang.Derived{Pins: gang.Pins{model}}}
		within := append(f.stager.Track(f.now, "confined", spec), "none")
		f.step(scheduler.DefineSet{Name: "none"}, scheduler.Submit{Gang: scheduler.Gang{ID: "confined", Attempt: 1, Spec: spec, Within: within}})
		f.enqueue("later", "t", "low", otherModel)
		if f.keepsModel() {
			t.Errorf("the weights of a gang that cannot start are kept (weights on every node: %t)", everywhere)
		}
	}
}

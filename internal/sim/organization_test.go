package sim

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim/soak"
)

// Two organizations with the same weight queue the same gangs, one through ten tenants and the
// other through one. They get the same GPU time, to within 5 % and one gang. That usually holds
// after minutes, but rounding to whole gangs can favor one side until its debt has grown, which takes hours.
func TestOrganization_TenTenantsGetTheShareOfOne(t *testing.T) {
	soak.Check(t, 20_000, func(t *rapid.T) int {
		w := newWorkload(t, rapid.IntRange(1, 3).Draw(t, "nodes"), longestRun*time.Duration(rapid.SampledFrom([]int{1, 5, 60}).Draw(t, "half-life")))
		w.scenario.Rules.Organizations = []scheduler.Organization{{Name: "ten"}, {Name: "one"}}
		w.scenario.Rules.Tiers[1].TargetWait = rapid.SampledFrom([]time.Duration{0, longestRun / 2}).Draw(t, "target_wait")
		w.addTenant(scheduler.Tenant{Name: "single", Organization: rapid.SampledFrom([]string{"one", ""}).Draw(t, "organization")})
		for i := range 10 {
			w.addTenant(scheduler.Tenant{Name: fmt.Sprint("t", i), Organization: "ten", Weight: rapid.SampledFrom([]float64{1, 100}).Draw(t, "weight")})
		}
		kinds := w.drawKinds("single", "production", w.gpus()/2, true, 2, 3, 4, 8)
		gap := rapid.SampledFrom([]float64{0, 1 / float64(w.gpus())}).Draw(t, "seconds between GPU-seconds")
		var ten, one float64
		events := 0
		for _, w.end = range []time.Duration{15 * longestRun, 24 * time.Hour} {
			w.scenario.Gangs = nil
			for n, work := 0, 0.0; work < 0.7*float64(w.gpus())*w.end.Seconds(); n++ {
				k := kinds[n%len(kinds)]
				at := time.Duration(work * gap * float64(time.Second))
				spec := *k.spec
				spec.Tenant = fmt.Sprint("t", n%10)
				w.arrive(at, gangKind{&spec, k.duration})
				w.arrive(at, k)
				work += k.work()
			}
			events += w.simulate(func(r Record) error {
				if s, last := r.Fact.(*Summary); last {
					ten = float64(s.PerOrganization["ten"].GPUSeconds)
					one = float64(s.PerTenant["single"].GPUSeconds)
				}
				return nil
			})
			if math.Abs(ten-one) <= 0.05*(ten+one)+float64(w.largest["single"])*longestRun.Seconds() {
				return events
			}
		}
		t.Fatalf("ten tenants held %.0f GPU-seconds, and one tenant %.0f, want about the same", ten, one)
		return events
	})
}

func TestOrganization_DividesItsShareAmongItsTenants(t *testing.T) {
	source := nodesBlock(12) + block(`organization "o"`, "weight = 2") + tenantBlock("a", "o", "weight = 3") + tenantBlock("b", "o", "")
	for _, tenant := range []string{"a", "b", "c"} {
		source += block(fmt.Sprintf("gang %q", tenant), fmt.Sprintf(`tenant = %q; gpus = 8; count = 200; duration = "1m"`, tenant))
	}
	held := make(map[string]float64)
	for _, l := range simulateSource(t, source, 20*time.Minute) {
		held[l.Gang.Spec.Tenant] += l.Held / (20 * time.Minute).Seconds()
	}
	for tenant, want := range map[string]float64{"a": 48, "b": 16, "c": 32} {
		if math.Abs(held[tenant]-want) > 1 {
			t.Errorf("mean GPUs by tenant: %v; want %g for %s", held, want, tenant)
		}
	}
}

func tenantBlock(tenant, organization, attributes string) string {
	return block(fmt.Sprintf("tenant %q", tenant), fmt.Sprintf("organization = %q;%s", organization, attributes))
}

// No gang here has a max_run. Gang X must have its first step within the time given.
func TestOrganization_BoundsTheWaitOfAGang(t *testing.T) {
	sure := block(`organization "o"`, "guaranteed = 16") + tenantBlock("a", "o", "guaranteed = 8") + tenantBlock("b", "o", "")
	for name, c := range map[string]struct {
		source string
		within time.Duration
	}{
		"a tenant without a guarantee reclaims its organization's guarantee": {
			nodesBlock(2) + sure + block(`gang "other"`, `gpus = 8; count = 2; duration = "9h"`) + block(`gang "X"`, `tenant = "b"; gpus = 16; at = "1m"; duration = "1m"`),
			time.Second,
		},
		"a tenant reclaims its own guarantee from its organization": {
			nodesBlock(2) + sure + block(`gang "b"`, `tenant = "b"; gpus = 8; count = 2; duration = "9h"`) + block(`gang "X"`, `tenant = "a"; gpus = 8; at = "1m"; duration = "1m"`),
			time.Second,
		},
		"beside a gang that started on min_share credit with a false estimate": {
			nodesBlock(2) + sure + block(`gang "first"`, `gpus = 16; duration = "1m"`) +
				block(`gang "liar"`, `tier = "background"; gpus = 16; at = "1s"; estimate = "1s"; duration = "9h"`) +
				block(`gang "X"`, `tenant = "b"; gpus = 8; at = "2m"; duration = "1m"`),
			3 * time.Minute, // the time for which min_share credit protects the other gang
		},
		"a wide gang, while narrow gangs of another tenant fill the quota": {
			nodesBlock(4) + block(`organization "o"`, "max_gpus = 16") + tenantBlock("a", "o", "") + tenantBlock("b", "o", "") +
				block(`gang "b"`, `tenant = "b"; gpus = 4; count = 200; every = "7s"; duration = "1m"`) + block(`gang "X"`, `tenant = "a"; gpus = 16; at = "2m"; duration = "1m"`),
			time.Minute,
		},
		"below a flood that is spread over tenants": {
			nodesBlock(2) + block(`organization "o"`, "") + tenantBlock("a", "o", "weight = 1000") + tenantBlock("b", "o", "weight = 1000") +
				block(`gang "a"`, `tenant = "a"; tier = "interactive"; gpus = 8; count = 100; duration = "20s"`) +
				block(`gang "b"`, `tenant = "b"; tier = "interactive"; gpus = 8; count = 100; duration = "20s"`) +
				block(`gang "c"`, `tenant = "c"; tier = "interactive"; gpus = 8; duration = "40s"`) + block(`gang "X"`, `tenant = "c"; gpus = 8; at = "1m"; duration = "1m"`),
			6 * time.Minute,
		},
	} {
		t.Run(name, func(t *testing.T) {
			lives := simulateSource(t, c.source, time.Hour)
			x := lives[slices.IndexFunc(lives, func(l Life) bool { return l.Gang.ID == "X" })]
			if wait := x.FirstStep - x.Gang.At; x.Attempts == 0 || wait > c.within {
				t.Errorf("gang X waited %s, want at most %s", wait, c.within)
			}
		})
	}
}

func TestOrganization_KeepsItsGuaranteeAgainstAReclaim(t *testing.T) {
	source := nodesBlock(2) + block(`organization "o"`, "guaranteed = 8") + tenantBlock("a", "o", "") + tenantBlock("b", "o", "") + block(`tenant "c"`, "guaranteed = 16") +
		block(`gang "a"`, `tenant = "a"; gpus = 8; duration = "1h"`) + block(`gang "b"`, `tenant = "b"; gpus = 8; duration = "1h"`) +
		block(`gang "c"`, `tenant = "c"; gpus = 8; count = 2; at = "1m"; duration = "1h"`)
	started := 0
	for _, l := range simulateSource(t, source, 10*time.Minute) {
		if l.Gang.Spec.Tenant == "c" {
			started += l.Attempts
		}
	}
	if started != 1 {
		t.Errorf("%d gangs of tenant c started, want 1", started)
	}
}

package scheduler

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// busyHarness has run model a on n-0 for 640 s, which have passed, and runs model b on n-1 for 1,000 s.
func busyHarness(t *testing.T, tier string) *harness {
	b := warmHarness(t, 2, 0)
	b.submitModel("a1", tier, "a", 600*time.Second)
	b.submitModel("b1", tier, "b", 960*time.Second)
	b.advance(640 * time.Second)
	return b
}

func TestUncontendedIdleLaneIsEvictedImmediately(t *testing.T) {
	b := busyHarness(t, "low")
	b.apply(Release{Seat{ID: "a1", Attempt: 1, Member: 0}})
	b.advance(time.Second)
	b.submitModel("b2", "low", "b", 960*time.Second)
	b.wantNode("b2", "n-0")
}

func TestLightlyLoadedClusterLoadsInsteadOfPreempting(t *testing.T) {
	b := warmHarness(t, 2, 0)
	b.submitModel("long", "low", "a", time.Hour)
	b.advance(time.Minute)
	b.submitModel("draft", "high", "a", time.Minute)
	b.wantNode("draft", "n-1")
}

func TestGangWaitsOnlyForLanesThatItCanReuse(t *testing.T) {
	for _, c := range []struct {
		template, tenant string
		reuse            gang.Reuse
		waits            bool
	}{
		{"render", "other", gang.ReuseAny, true},
		{"train", "acme", gang.ReuseAny, false},
		{"render", "acme", gang.ReuseTenant, true},
		{"render", "other", gang.ReuseTenant, false},
	} {
		b := warmHarness(t, 2, 0)
		submit := func(id, template, tenant string) {
			g := gangNeeding(id, "low", 8, gang.Need{}, time.Minute)
			g.Spec.Model = "a"
			g.Spec.Template = template
			g.Spec.Tenant = tenant
			g.Spec.Reuse = c.reuse
			b.submit(g)
		}
		submit("first", "render", "acme")
		b.advance(95 * time.Second)
		submit("second", c.template, c.tenant)
		if b.e.IsPending("second") != c.waits {
			t.Errorf("%+v: waits = %t", c, !c.waits)
		}
	}
}

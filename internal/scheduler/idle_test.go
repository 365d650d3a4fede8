package scheduler

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// busyHarness has run model a on n-0 for 640 s, which have passed, and runs model b on n-1 for 1,000 s.
func busyBout(t *testing.T, tier string) *bout {
	b := warmBout(t, 2, 0)
	b.submitModel("a1", tier, "a", 600*time.Second)
	b.submitModel("b1", tier, "b", 960*time.Second)
	b.pass(640 * time.Second)
	return b
}

func TestUncontendedIdleLaneIsEvictedAtOnce(t *testing.T) {
	b := busyBout(t, "low")
	b.apply(Release{Seat{ID: "a1", Attempt: 1, Member: 0}})
	b.pass(time.Second)
	b.submitModel("b2", "low", "b", 960*time.Second)
	b.wantNode("b2", "n-0")
}

func TestLightlyLoadedClusterLoadsInsteadOfPreempting(t *testing.T) {
	b := warmBout(t, 2, 0)
	b.submitModel("long", "low", "a", time.Hour)
	b.pass(time.Minute)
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
		b := warmBout(t, 2, 0)
		submit := func(id, template, tenant string) {
			g := needing(id, "low", 8, gang.Need{}, time.Minute)
			g.Spec.Model = "a"
			g.Spec.Template = template
			g.Spec.Tenant = tenant
			g.Spec.Reuse = c.reuse
			b.submit(g)
		}
		submit("first", "render", "acme")
		b.pass(95 * time.Second)
		submit("second", c.template, c.tenant)
		if b.e.Waits("second") != c.waits {
			t.Errorf("%+v: waits = %t", c, !c.waits)
		}
	}
}

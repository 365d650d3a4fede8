package scheduler

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// busyHarness returns two nodes after 640 s. On n-0, a gang of model a is due to end now. On n-1, a gang of model b
// runs until 1,000 s.
func busyHarness(t *testing.T, tier string) *harness {
	h := warmHarness(t, 2, 0)
	h.submitModel("a1", tier, "a", 600*time.Second)
	h.submitModel("b1", tier, "b", 960*time.Second)
	h.advance(640 * time.Second)
	return h
}

func TestWarm_UncontendedIdleLaneIsEvictedImmediately(t *testing.T) {
	h := busyHarness(t, "low")
	h.apply(Release{Seat{ID: "a1", Attempt: 1, Member: 0}})
	h.advance(time.Second)
	h.submitModel("b2", "low", "b", 960*time.Second)
	h.requireNode("b2", "n-0")
}

func TestWarm_LightlyLoadedClusterLoadsInsteadOfPreempting(t *testing.T) {
	h := warmHarness(t, 2, 0)
	h.submitModel("long", "low", "a", time.Hour)
	h.advance(time.Minute)
	h.submitModel("draft", "high", "a", time.Minute)
	h.requireNode("draft", "n-1")
}

func TestWarm_GangWaitsOnlyForLanesThatItCanReuse(t *testing.T) {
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
		h := warmHarness(t, 2, 0)
		submit := func(id, template, tenant string) {
			g := gangNeeding(id, "low", 8, gang.Need{}, time.Minute)
			g.Spec.Model = "a"
			g.Spec.Template = template
			g.Spec.Tenant = tenant
			g.Spec.Reuse = c.reuse
			h.submit(g)
		}
		submit("first", "render", "acme")
		h.advance(95 * time.Second)
		submit("second", c.template, c.tenant)
		if h.e.IsPending("second") != c.waits {
			t.Errorf("%+v: waits = %t", c, !c.waits)
		}
	}
}

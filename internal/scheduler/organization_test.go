package scheduler

import (
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

func TestOrganization_UsageMovesWithATenant(t *testing.T) {
	h := newHarness(t, benchNode("n-0", "l0"), benchNode("n-1", "l0"))
	h.reconfigure(func(c *Config) {
		c.Organizations = []Organization{{Name: "o", MaxGPUs: 8}, {Name: "p"}}
		c.Tenants = []Tenant{{Name: "a", Organization: "o"}, {Name: "b", Organization: "o"}}
	})
	h.submitNodes("a", "first", 1, time.Hour)
	h.submitNodes("b", "second", 1, time.Hour)
	h.requireWaitCode("second", client.WaitQuota)
	if got, want := h.e.Reasons([]gang.ID{"second"})[0], "organization o uses 8 GPUs of its quota of 8"; !strings.Contains(got, want) {
		t.Errorf("reason %q, want %q", got, want)
	}
	if pending := h.e.Demand(h.now).Pending; len(pending) > 0 {
		t.Errorf("Demand lists %+v, want no gang that is over its quota", pending)
	}
	wide := *h.e.state.Queue.ByID["second"].Spec
	wide.GPUs = 16
	if _, err := h.e.Check(wide); err == nil || !strings.Contains(err.Error(), `organization "o" has a quota of 8`) {
		t.Errorf("Check of a gang above the quota returned %v, want an error that names the quota", err)
	}

	h.reconfigure(func(c *Config) { c.Tenants = []Tenant{{Name: "a", Organization: "p"}, {Name: "b", Organization: "o"}} })
	if s := h.e.Shares(h.now).Organizations; !h.isRunning("second") || s[0].Running != 8 || s[1].Running != 8 {
		t.Errorf("after the tenant changed organizations, shares are %+v and decisions %+v, want 8 GPUs running in each", s, h.decisions)
	}
}

func TestOrganization_SharesHaveBothLevels(t *testing.T) {
	h := newHarness(t, benchNode("n-0", "l0"), benchNode("n-1", "l0"))
	h.reconfigure(func(c *Config) {
		c.Organizations = []Organization{{Name: "o"}, {Name: "p"}}
		c.Tenants = []Tenant{{Name: "a", Organization: "o", Weight: 3, Guaranteed: 2}, {Name: "b", Organization: "o"}}
	})
	for _, tenant := range []string{"a", "b", "c"} {
		h.submitNodes(tenant, "g-"+tenant, 2, time.Hour)
	}
	s := h.e.Shares(h.now)
	for i, want := range []float64{6, 2, 8} {
		if s.Tenants[i].Entitled != want {
			t.Errorf("%+v, want it entitled to %g", s.Tenants[i], want)
		}
	}
	if got, want := s.Organizations[0], (client.TenantShare{Name: "o", Weight: 1, Guaranteed: 2, Running: 16, Waiting: 1, Wanted: 16, Entitled: 8}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

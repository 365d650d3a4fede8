package scheduler

import (
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

func TestOrganization_QuotaFollowsItsTenants(t *testing.T) {
	b := newHarness(t, benchNode("n-0", "l0"), benchNode("n-1", "l0"))
	b.reconfigure(func(c *Config) {
		c.Organizations = []Organization{{Name: "o", MaxGPUs: 8}, {Name: "p"}}
		c.Tenants = []Tenant{{Name: "a", Organization: "o"}, {Name: "b", Organization: "o"}}
	})
	b.submitOf("a", "first", 1, time.Hour)
	b.submitOf("b", "second", 1, time.Hour)
	b.wantCode("second", client.WaitQuota)
	if got, want := b.e.Reasons([]gang.ID{"second"})[0], "organization o uses 8 GPUs of its quota of 8"; !strings.Contains(got, want) {
		t.Errorf("reason %q, want %q", got, want)
	}
	if pending := b.e.Demand(b.now).Pending; len(pending) > 0 {
		t.Errorf("more nodes would not start %+v", pending)
	}
	wide := *b.e.state.Queue.ByID["second"].Spec
	wide.GPUs = 16
	if _, err := b.e.Check(wide); err == nil || !strings.Contains(err.Error(), `organization "o" has a quota of 8`) {
		t.Errorf("a gang above the quota gets %v", err)
	}

	b.reconfigure(func(c *Config) { c.Tenants = []Tenant{{Name: "a", Organization: "p"}, {Name: "b", Organization: "o"}} })
	if s := b.e.Shares(b.now).Organizations; !b.isRunning("second") || s[0].Running != 8 || s[1].Running != 8 {
		t.Errorf("after the move: %+v, %+v", s, b.out)
	}
}

func TestOrganization_SharesHaveBothLevels(t *testing.T) {
	b := newHarness(t, benchNode("n-0", "l0"), benchNode("n-1", "l0"))
	b.reconfigure(func(c *Config) {
		c.Organizations = []Organization{{Name: "o"}, {Name: "p"}}
		c.Tenants = []Tenant{{Name: "a", Organization: "o", Weight: 3, Guaranteed: 2}, {Name: "b", Organization: "o"}}
	})
	for _, tenant := range []string{"a", "b", "c"} {
		b.submitOf(tenant, "g-"+tenant, 2, time.Hour)
	}
	s := b.e.Shares(b.now)
	for i, want := range []float64{6, 2, 8} {
		if s.Tenants[i].Entitled != want {
			t.Errorf("%+v, want it entitled to %g", s.Tenants[i], want)
		}
	}
	if got, want := s.Organizations[0], (client.TenantShare{Name: "o", Weight: 1, Guaranteed: 2, Running: 16, Waiting: 1, Wanted: 16, Entitled: 8}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

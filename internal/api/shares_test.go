package api

import (
	"bytes"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

func TestTenantShares_ShowsOnlyTheTenantAndItsOrganization(t *testing.T) {
	member := client.TenantShare{Name: "acme", Organization: "research"}
	independent := client.TenantShare{Name: "solo"}
	research := client.TenantShare{Name: "research"}
	all := client.Shares{
		Tenants:       []client.TenantShare{member, {Name: "peer", Organization: "research"}, independent},
		Organizations: []client.TenantShare{{Name: "product"}, research},
		Tiers:         []client.TierShare{{Name: "production"}},
		Activity:      client.GPUActivity{Measured: 8},
		Parking:       &client.ParkingSummary{Lanes: 1},
	}
	for tenant, want := range map[string]client.Shares{
		"acme":    {Tenants: []client.TenantShare{member}, Organizations: []client.TenantShare{research}, Tiers: all.Tiers},
		"solo":    {Tenants: []client.TenantShare{independent}, Tiers: all.Tiers},
		"unknown": {Tenants: []client.TenantShare{}, Tiers: all.Tiers},
	} {
		if got, want := gang.Encode(tenantShares(all, tenant)), gang.Encode(want); !bytes.Equal(got, want) {
			t.Errorf("%s sees %s, want %s", tenant, got, want)
		}
	}
}

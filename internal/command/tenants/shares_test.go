package tenants

import (
	"bytes"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

func TestShares_ListsOrganizationsBeforeTheirTenants(t *testing.T) {
	var out bytes.Buffer
	showShares(&terminal.Terminal{Out: &out}, client.Shares{
		Capacity:      32,
		Organizations: []client.TenantShare{{Name: "studio", Weight: 2, Guaranteed: 16, Running: 24, Entitled: 24}},
		Tenants: []client.TenantShare{
			{Name: "ads", Weight: 1, Running: 8, Entitled: 8},
			{Name: "film", Organization: "studio", Weight: 1, Running: 16, Entitled: 16},
			{Name: "games", Organization: "studio", Weight: 1, Running: 8, Entitled: 8},
		},
		Tiers: []client.TierShare{{Name: "production", Priority: 200, Running: 32}},
	})
	commandtest.CompareGolden(t, "shares-organizations", out.String())
}

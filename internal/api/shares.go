package api

import (
	"net/http"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
)

// sharesView prepares shares for a response, in which both lists are required.
func sharesView(s client.Shares) client.Shares {
	s.Tenants = nonNil(s.Tenants)
	s.Tiers = nonNil(s.Tiers)
	return s
}

// tenantShares returns the shares that a tenant may see: its own, its organization's totals, and those of the tiers.
func tenantShares(s client.Shares, tenant string) client.Shares {
	s.Activity = client.GPUActivity{}
	s.Parking = nil
	s.Tenants = slices.DeleteFunc(slices.Clone(s.Tenants), func(t client.TenantShare) bool { return t.Name != tenant })
	s.Organizations = slices.DeleteFunc(slices.Clone(s.Organizations), func(o client.TenantShare) bool {
		return len(s.Tenants) == 0 || s.Tenants[0].Organization != o.Name
	})
	return s
}

func (s *Server) getShares(w http.ResponseWriter, r *http.Request) error {
	out, err := s.queueFor(r).Shares(r.Context())
	if err != nil {
		return err
	}
	rest.WriteJSON(w, http.StatusOK, sharesView(out))
	return nil
}

package api

import (
	"net/http"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth"
)

// maxPlans limits the concurrent requests for a plan. The leader computes one at a time, and the others wait.
const maxPlans = 8

func (s *Server) planGangs(w http.ResponseWriter, r *http.Request) error {
	specs, err := s.readGangs(r)
	if err != nil {
		return err
	}
	caller := rest.InfoOf(r).Caller
	if err := setOwner(specs, caller, rest.OwnerOf(r)); err != nil {
		return err
	}
	plan, err := s.reports.Plan(r.Context(), specs)
	if err != nil {
		return err
	}
	if caller.Role == auth.Tenant {
		hideOtherTenants(plan, caller.Tenant)
	}
	plan.Gangs = nonNil(plan.Gangs)
	rest.WriteJSON(w, http.StatusOK, plan)
	return nil
}

// hideOtherTenants erases the ID and tenant of each victim that is not the tenant's own.
func hideOtherTenants(plan client.Plan, tenant string) {
	for _, planned := range plan.Gangs {
		for i := range planned.Victims {
			if victim := &planned.Victims[i]; victim.Tenant != tenant {
				victim.ID = ""
				victim.Tenant = ""
			}
		}
	}
}

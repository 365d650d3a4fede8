package api

import (
	"net/http"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
)

// maxPlans limits the plans that wait; the leader computes one at a time.
const maxPlans = 8

func (s *Server) plan(w http.ResponseWriter, r *http.Request) error {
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
	rest.WriteJSON(w, http.StatusOK, planView(plan, caller))
	return nil
}

func planView(p gang.Plan, caller auth.Token) client.Plan {
	victimView := func(v gang.Victim) client.Victim {
		if caller.Role == auth.Tenant && v.Tenant != caller.Tenant {
			v.ID = ""
			v.Tenant = ""
		}
		return client.Victim{ID: string(v.ID), Tenant: v.Tenant, Tier: v.Tier, GPUs: v.GPUs, ShrinksTo: v.ShrinksTo, Moves: v.Moves, Mode: v.Mode, At: v.At}
	}
	return client.Plan{At: p.At, CutOff: p.CutOff, Gangs: viewAll(p.Gangs, func(g gang.PlannedGang) client.PlannedGang {
		return client.PlannedGang{
			Name: g.Name, GPUs: g.GPUs, Starts: g.Starts, Ends: g.Ends, Members: viewAll(g.Members, memberStatusView), Warm: g.Warm,
			Code: client.WaitCode(g.Code), Reason: g.Reason, Position: g.Position, Victims: viewAll(g.Victims, victimView), Downloads: g.Downloads,
		}
	})}
}

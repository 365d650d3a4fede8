package api

import (
	"context"
	"net/http"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
)

// maxDoctorRuns limits concurrent runs of the doctor. Each run reads every record in Consul and every node in Nomad,
// over the same connections that scheduling needs.
const maxDoctorRuns = 4

// Doctor diagnoses the cluster. With fix, it also makes the repairs that are safe.
type Doctor func(ctx context.Context, fix bool) (client.Report, error)

func (s *Server) diagnose(w http.ResponseWriter, r *http.Request) error {
	report, err := s.doctor(r.Context(), r.Method == http.MethodPost)
	if err != nil {
		return err
	}
	report.Findings = nonNil(report.Findings)
	rest.WriteJSON(w, http.StatusOK, report)
	return nil
}

// serveLeaderIfKnown serves a route on the leader, or on this agent if no leader is known.
func (s *Server) serveLeaderIfKnown(rt rest.Route) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		r = r.WithContext(ctx)
		if address, _ := s.scheduler.Leader(); address != "" {
			s.serveOnLeader(w, r, rt.Serve)
		} else if err := rt.Serve(w, r); err != nil {
			s.fail(w, r, err)
		}
	}
}

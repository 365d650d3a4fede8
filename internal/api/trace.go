package api

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

const (
	// maxTraces limits concurrent trace exports. It is small, because an export reads every archived gang in its date range.
	maxTraces    = 4
	traceTimeout = time.Hour
	jsonLines    = "application/x-ndjson"
)

// Archive holds the finished gangs that have been moved out of Consul.
type Archive interface {
	// Scan calls visit with one gang at a time. It selects the gangs that ended in an hour for which covers returns true.
	Scan(ctx context.Context, covers func(hour time.Time) bool, visit func(ganginfo.Status) error) error
}

// exportTrace streams the finished gangs as JSON lines. It reads Consul before the archive, so it cannot miss a gang
// that moves to the archive meanwhile.
func (s *Server) exportTrace(w http.ResponseWriter, r *http.Request) error {
	q, err := parseUsageQuery(r, traceParameters)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), traceTimeout)
	defer cancel()
	inOrganization, err := s.organizationFilter(ctx, q.Organization)
	if err != nil {
		return err
	}
	recent, err := s.reports.Finished(ctx)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", jsonLines)
	w.WriteHeader(http.StatusOK)
	_ = http.NewResponseController(w).Flush() // a forwarding agent has a timeout for the response header
	out := json.NewEncoder(w)
	sent := make(map[gang.ID]bool)
	send := func(g ganginfo.Status) error {
		if job, selected := traceJob(&g, &q); selected && !sent[g.ID] && inOrganization(g.Tenant) {
			return out.Encode(job)
		}
		return nil
	}
	for _, g := range recent {
		if send(g) != nil {
			return nil // the client has disconnected
		}
		sent[g.ID] = true
	}
	if err := s.archive.Scan(ctx, q.Covers, send); err != nil {
		s.log.Warn("trace export failed", "id", r.Header.Get(requestIDHeader), "error", err)
		panic(http.ErrAbortHandler) // after a clean end, the client would take the trace for complete
	}
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(writeTimeout)) // the last write may have been long ago, so its deadline may have passed
	return nil
}

// organizationFilter returns a function that reports whether a tenant has been charged as a part of the organization.
// If organization is empty, the function accepts all tenants.
func (s *Server) organizationFilter(ctx context.Context, organization string) (func(tenant string) bool, error) {
	if organization == "" {
		return func(string) bool { return true }, nil
	}
	report, err := s.reports.Usage(ctx, ganginfo.UsageQuery{Organization: organization, ByTenant: true})
	tenants := make(map[string]bool)
	for _, row := range report.Rows {
		tenants[row.Tenant] = true
	}
	return func(tenant string) bool { return tenants[tenant] }, err
}

func traceJob(g *ganginfo.Status, q *ganginfo.UsageQuery) (job client.TraceJob, selected bool) {
	spec := cmp.Or(g.Spec, new(gang.Spec))
	key := gang.UsageKey{Tenant: g.Tenant, Tier: g.Tier, Model: gang.ModelName(cmp.Or(spec.Model, g.Template))}
	selected = g.RunMillis > 0 && !spec.Warmup && q.Matches(key) && q.Covers(time.UnixMilli(g.Times.Ended))
	return client.TraceJob{
		ID: string(g.ID), Accepted: g.Accepted, GPUs: g.Size(), RunMillis: g.RunMillis, EstimateMillis: spec.Estimate.Milliseconds(),
		Tenant: key.Tenant, Tier: key.Tier, Model: key.Model,
	}, selected
}

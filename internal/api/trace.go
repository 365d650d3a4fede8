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
	"github.com/gangd/gangd/internal/history"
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
	// Count returns an upper bound on the number of gangs that Scan would visit. It may stop once that exceeds limit.
	Count(ctx context.Context, covers func(hour time.Time) bool, limit int) (int, error)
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
	setup, err := s.reports.Setup(ctx)
	if err != nil {
		return err
	}
	out := startJSONLines(w)
	converter := history.NewConverter(&setup, time.Time{})
	s.streamGangs(ctx, w, r, recent, q.Covers, func(g *ganginfo.Status) error {
		if job, selected := traceJob(converter, g, &q); selected && inOrganization(g.Tenant) {
			return out.Encode(job)
		}
		return nil
	})
	return nil
}

func startJSONLines(w http.ResponseWriter) *json.Encoder {
	w.Header().Set("Content-Type", jsonLines)
	w.WriteHeader(http.StatusOK)
	_ = http.NewResponseController(w).Flush() // a forwarding agent has a timeout for the response header
	return json.NewEncoder(w)
}

// streamGangs calls send once for each gang of recent, and for each archived gang that ended in an hour for which covers
// returns true. It aborts the response if it cannot read the archive.
func (s *Server) streamGangs(ctx context.Context, w http.ResponseWriter, r *http.Request,
	recent []ganginfo.Status, covers func(hour time.Time) bool, send func(*ganginfo.Status) error,
) {
	sent := make(map[gang.ID]bool)
	for i := range recent {
		g := &recent[i]
		if !sent[g.ID] && send(g) != nil {
			return // the client has disconnected
		}
		sent[g.ID] = true
	}
	err := s.archive.Scan(ctx, covers, func(g ganginfo.Status) error {
		if sent[g.ID] {
			return nil
		}
		return send(&g)
	})
	if err != nil {
		s.abortExport(r, err)
	}
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(writeTimeout)) // the last write may have been long ago, so its deadline may have passed
}

// abortExport breaks the connection, and does not return. After a clean end, the client would take the export for complete.
func (s *Server) abortExport(r *http.Request, err error) {
	s.log.Warn("trace export failed", "id", r.Header.Get(requestIDHeader), "error", err)
	panic(http.ErrAbortHandler)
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

func traceJob(converter *history.Converter, s *ganginfo.Status, q *ganginfo.UsageQuery) (job client.TraceJob, selected bool) {
	g := converter.Gang(s)
	key := gang.UsageKey{Tenant: s.Tenant, Tier: s.Tier, Model: g.Spec.Model}
	isWarmup := s.Spec != nil && s.Spec.Warmup
	selected = s.RunMillis > 0 && !isWarmup && q.Matches(key) && q.Covers(time.UnixMilli(s.Times.Ended))
	job = client.TraceJob{
		ID: string(s.ID), Accepted: s.Accepted, GPUs: cmp.Or(g.Spec.GPUs, s.Size()), RunMillis: cmp.Or(g.Work.Milliseconds(), s.RunMillis),
		Tenant: key.Tenant, Tier: key.Tier, Model: key.Model,
	}
	if !g.Spec.LearnedEstimate {
		job.EstimateMillis = g.Spec.Estimate.Milliseconds()
	}
	if g.Load != nil {
		job.LoadMillis = new(g.Load.Milliseconds())
	}
	return job, selected
}

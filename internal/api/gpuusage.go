package api

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/history"
)

const (
	traceParameters = "from to organization tenant tier model"
	usageParameters = traceParameters + " period by"
	maxUsageReports = 16
)

var usagePeriods = []string{"day", "week", "month", "all"}

// Reports computes usage reports and plans from a copy of the leader's state.
type Reports interface {
	Usage(ctx context.Context, q ganginfo.UsageQuery) (ganginfo.UsageReport, error)
	// Finished returns the finished gangs that are still in Consul.
	Finished(ctx context.Context) ([]ganginfo.Status, error)
	// Unfinished returns the other gangs.
	Unfinished(ctx context.Context) ([]ganginfo.Status, error)
	// Setup returns the nodes, the policy and the learned times.
	Setup(ctx context.Context) (history.Setup, error)
	// Plan predicts what submitting the gangs would do, and changes nothing.
	Plan(ctx context.Context, specs []gang.Spec) (client.Plan, error)
}

// reportRoutes returns the routes that Reports serves. If the server has no Reports, they respond with 404.
func (s *Server) reportRoutes() []rest.Route {
	limited := func(limit int, serve rest.Handler) rest.Handler {
		if s.reports == nil {
			return noSuchPath
		}
		return limitConcurrency(limit, serve)
	}
	return []rest.Route{
		{Method: "GET", Path: "/v1/usage/gpu", Serve: limited(maxUsageReports, s.getGPUUsage), Access: rest.ViewersAndTenants, ID: "getGPUUsage",
			Summary:   "Report GPU time and cost, and how much was useful, loading, lost or idle",
			Responses: rest.Responses{200: client.GPUUsage{}}, Params: usageParameters, Errors: []int{400, 422}},
		{Method: "GET", Path: "/v1/usage/storage", Serve: limitConcurrency(maxUsageReports, s.getStorageUsage), Access: rest.ViewersAndTenants, ID: "getStorageUsage",
			Summary:   "Report the bytes that finished gangs keep in the blob store",
			Responses: rest.Responses{200: client.StorageUsage{}}, Params: "tenant", Errors: []int{400}},
		{Method: "POST", Path: "/v1/gangs/plan", Serve: limited(maxPlans, s.planGangs), Access: rest.Tenants, ID: "planGangs",
			Summary: "Predict where and when gangs would start, without submitting them",
			Request: client.GangRequest{}, Responses: rest.Responses{200: client.Plan{}}, Errors: []int{400, 413, 415, 422}},
		{Method: "GET", Path: "/v1/usage/trace", Serve: limited(maxTraces, s.exportTrace), Access: rest.ViewersAndTenants, Mode: rest.Stream, ID: "getTrace",
			Summary:   "Stream finished gangs as JSON lines with id, accepted, gpus, run_ms, estimate_ms, tenant, tier, model and load_ms",
			Responses: rest.Responses{200: rest.File{jsonLines}}, Params: traceParameters, Errors: []int{400}},
		{Method: "GET", Path: "/v1/usage/history", Serve: limited(maxTraces, s.exportHistory), Access: rest.Viewers, Mode: rest.Stream, ID: "getHistory",
			Summary:   "Stream the nodes, policy and gangs that gangd whatif replays; the format may change between releases",
			Responses: rest.Responses{200: rest.File{jsonLines}}, Params: historyParameters, Errors: []int{400}},
	}
}

func (s *Server) getGPUUsage(w http.ResponseWriter, r *http.Request) error {
	q, err := parseUsageQuery(r, usageParameters)
	if err != nil {
		return err
	}
	report, err := s.reports.Usage(r.Context(), q)
	if err != nil {
		return err
	}
	rest.WriteJSON(w, http.StatusOK, usageView(report, q))
	return nil
}

func parseUsageQuery(r *http.Request, allowed string) (ganginfo.UsageQuery, error) {
	values := r.URL.Query()
	q := ganginfo.UsageQuery{
		Organization: values.Get("organization"),
		Filter:       gang.UsageKey{Tenant: values.Get("tenant"), Tier: values.Get("tier"), Model: values.Get("model")},
	}
	if gang.ModelName(q.Filter.Model) != q.Filter.Model {
		return q, rest.Invalid("model", "usage is not recorded by version: use the model's name")
	}
	err := cmp.Or(checkKnownParameters(values, allowed), readDates(values, &q), readGrouping(values, &q))
	if caller := rest.InfoOf(r).Caller; caller.Role == auth.Tenant {
		err = cmp.Or(confineUsage(&q, caller.Tenant), err)
	}
	return q, err
}

// confineUsage limits a query to a tenant's own usage, or to the totals of its organization.
func confineUsage(q *ganginfo.UsageQuery, tenant string) error {
	forbidden := func(param, message string) error {
		return &rest.Problem{Status: http.StatusForbidden, Code: client.CodeForbidden, Param: param, Message: message}
	}
	switch {
	case q.Filter.Tenant != "" && q.Filter.Tenant != tenant:
		return forbidden("tenant", "a tenant token can read only its own usage")
	case q.Filter.Tenant != "" || q.ByTenant || !q.ByOrganization && q.Organization == "":
		q.Filter.Tenant = tenant
	case q.ByTier || q.ByModel || q.BySubmitter || q.Filter.Tier != "" || q.Filter.Model != "":
		return forbidden("by", "a tenant token can read its organization's totals, but not by submitter, tier or model; add tenant to by for its own usage")
	default:
		q.OrganizationOf = tenant
	}
	return nil
}

func readDates(values url.Values, q *ganginfo.UsageQuery) (err error) {
	q.From, _, err = rest.DateRange(values, "from")
	if err != nil {
		return err
	}
	_, q.Until, err = rest.DateRange(values, "to")
	if !q.Until.IsZero() && !q.From.Before(q.Until) {
		return rest.Invalid("to", "to must not be before from")
	}
	return err
}

func readGrouping(values url.Values, q *ganginfo.UsageQuery) error {
	q.Period = cmp.Or(values.Get("period"), "month")
	if !slices.Contains(usagePeriods, q.Period) {
		return rest.Invalid("period", "invalid period %q: must be day, week, month or all", q.Period)
	}
	names := listValues(values, "by")
	if len(names) == 0 {
		names = []string{"tenant", "tier", "model"}
	}
	columns := map[string]*bool{
		"organization": &q.ByOrganization, "tenant": &q.ByTenant, "submitter": &q.BySubmitter, "tier": &q.ByTier, "model": &q.ByModel, "none": new(bool),
	}
	for _, name := range names {
		if columns[name] == nil {
			return rest.Invalid("by", "cannot group by %q: use organization, tenant, submitter, tier, model or none", name)
		}
		*columns[name] = true
	}
	return nil
}

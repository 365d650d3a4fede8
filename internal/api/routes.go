package api

import (
	"net/http"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
)

// gangRoutes returns the routes of gangs.
func (s *Server) gangRoutes() []rest.Route {
	return []rest.Route{
		{Method: "POST", Path: "/v1/gangs", Serve: s.submitGangs, Access: rest.Tenants, ID: "submitGangs",
			Summary: "Submit one or more gangs atomically",
			Request: client.GangRequest{}, Responses: rest.Responses{201: client.Gangs{}}, Params: "Idempotency-Key new_key Gangd-User", Errors: []int{400, 409, 413, 415, 422}},
		{Method: "GET", Path: "/v1/gangs", Serve: s.listGangs, Access: rest.ViewersAndTenants, ID: "listGangs",
			Summary:   "List gangs, active ones first",
			Responses: rest.Responses{200: client.Gangs{}}, Params: listParameters + " Gangd-User", Errors: []int{400}},
		{Method: "GET", Path: "/v1/gangs/{id}", Serve: s.getGang, Access: rest.ViewersAndTenants, ID: "getGang",
			Summary:   "Get a gang",
			Responses: rest.Responses{200: client.Gang{}}, Errors: []int{400, 404}},
		{Method: "POST", Path: "/v1/gangs/cancel", Serve: limitConcurrency(maxBulkCancels, s.cancelMany), Access: rest.Tenants, ID: "cancelGangs",
			Summary: "Cancel several gangs; safe to repeat after any error",
			Request: client.CancelRequest{}, Responses: rest.Responses{200: client.CancelResults{}}, Errors: []int{400}},
		{Method: "POST", Path: "/v1/gangs/delete", Serve: limitConcurrency(maxDeletions, s.deleteGangs), Access: rest.Tenants, ID: "deleteGangs",
			Summary: "Delete finished gangs with all their data; safe to repeat after any error",
			Request: client.DeleteRequest{}, Responses: rest.Responses{200: client.DeleteResults{}}, Errors: []int{400}},
		{Method: "POST", Path: "/v1/gangs/{id}/cancel", Serve: s.cancelGang, Access: rest.Tenants, ID: "cancelGang",
			Summary:   "Cancel a gang; returns 200 instead of 202 if it was already cancelled",
			Responses: rest.Responses{200: client.Gang{}, 202: client.Gang{}}, Errors: []int{400, 404, 409}},
		{Method: "GET", Path: "/v1/gangs/{id}/explain", Serve: s.explainGang, Access: rest.ViewersAndTenants, ID: "explainGang",
			Summary:   "Explain why a gang is pending and when it should start or end",
			Responses: rest.Responses{200: client.Explanation{}}, Errors: []int{400, 404}},
		{Method: "GET", Path: "/v1/gangs/{id}/logs", Serve: s.logsHandler(), Access: rest.Tenants, ID: "getLogs",
			Summary:   "Get a page of the output of a gang's ranks",
			Responses: rest.Responses{200: client.LogPage{}}, Params: "attempt rank tail cursor", Errors: []int{400, 404}},
		{Method: "GET", Path: "/v1/gangs/{id}/failure", Serve: limitConcurrency(maxLogReads, s.getFirstFailure), Access: rest.Tenants, ID: "getFailure",
			Summary:   "Get the traceback of the rank that failed first",
			Responses: rest.Responses{200: client.RankFailure{}}, Params: "attempt", Errors: []int{400, 404}},
		{Method: "PATCH", Path: "/v1/gangs/{id}", Serve: s.updateGang, Access: rest.Tenants, ID: "updateGang",
			Summary: "Change an unfinished gang's tier, max_run or estimate",
			Request: client.UpdateRequest{}, Responses: rest.Responses{200: client.Gang{}}, Errors: []int{400, 404, 409, 422}},
		{Method: "POST", Path: "/v1/gangs/{id}/rerun", Serve: s.rerunGang, Access: rest.Tenants, ID: "rerunGang",
			Summary: "Submit a finished gang again, under a new ID",
			Request: client.RerunRequest{}, Responses: rest.Responses{201: client.Gangs{}}, Params: "Idempotency-Key Gangd-User", Errors: []int{400, 404, 409, 422}},
		{Method: "POST", Path: "/v1/gangs/{id}/hold", Serve: s.holdGang, Access: rest.Tenants, ID: "holdGang",
			Summary:   "Hold a pending gang",
			Responses: rest.Responses{200: client.Gang{}}, Errors: []int{400, 404, 409}},
		s.stopRoute("pause", "/v1/gangs/{id}/pause", "pauseGang", "Stop a gang after a last save, and hold it"),
		s.stopRoute("cancel", "/v1/gangs/{id}/save-and-cancel", "saveAndCancelGang", "Cancel a gang after a last save"),
		{Method: "POST", Path: "/v1/gangs/{id}/release", Serve: s.releaseGang, Access: rest.Tenants, ID: "releaseGang",
			Summary:   "Release a held gang",
			Responses: rest.Responses{200: client.Gang{}}, Errors: []int{400, 404, 409}},
		{Method: "POST", Path: "/v1/gangs/{id}/force-release", Serve: s.forceRelease, Access: rest.Tenants, ID: "forceReleaseGang",
			Summary:   "Release a gang, and end its wait for a lost writer",
			Responses: rest.Responses{200: client.Gang{}}, Errors: []int{400, 404, 409}},
		{Method: "POST", Path: "/v1/gangs/{id}/reorder", Serve: s.reorderGang, Access: rest.Tenants, ID: "reorderGang",
			Summary: "Move a pending gang within its tenant and tier",
			Request: client.Reorder{}, Responses: rest.Responses{200: client.Gang{}}, Errors: []int{400, 404, 409, 422}},
		{Method: "GET", Path: "/v1/gangs/{id}/events", Serve: s.streamGangEvents, Access: rest.ViewersAndTenants, Mode: rest.Stream, ID: "followGang",
			Summary:   "Stream a gang's status, progress and done events",
			Responses: rest.Responses{200: rest.Events{Of: client.Gang{}}}, Params: "Last-Event-ID", Errors: []int{400, 404}},
		{Method: "GET", Path: "/v1/gangs/{id}/artifact", Serve: s.getArtifact, Access: rest.Tenants, Mode: rest.Stream, ID: "getArtifact",
			Summary:   "Download a gang's artifact",
			Responses: rest.Responses{200: anyFile, 206: anyFile, 304: nil, 416: nil}, Params: "member Range", Errors: []int{400, 404}},
		{Method: "GET", Path: "/v1/gangs/{id}/thumbnail", Serve: s.getThumbnail, Access: rest.Tenants, Mode: rest.Stream, ID: "getThumbnail",
			Summary:   "Download a gang's thumbnail",
			Responses: rest.Responses{200: anyFile, 206: anyFile, 304: nil, 416: nil}, Params: "Range", Errors: []int{400, 404}},
		{Method: "GET", Path: "/v1/gangs/{id}/exec", Serve: s.exec, Access: rest.Tenants, Mode: rest.Stream, ID: "execCommand",
			Summary:   "Run a command in a member's lane, over a WebSocket",
			Responses: rest.Responses{101: nil}, Params: "command exec_member tty term rows columns", Errors: []int{400, 404, 409, 422}},
		{Method: "GET", Path: "/v1/gangs/{id}/forward", Serve: s.forwardPort, Access: rest.Tenants, Mode: rest.Stream, ID: "forwardPort",
			Summary:   "Open a tunnel to a TCP port of a member's processes, over a WebSocket",
			Responses: rest.Responses{101: nil}, Params: "port forward_member", Errors: []int{400, 404, 409, 422}},
		{Method: "POST", Path: uploadsPath, Serve: limitConcurrency(maxUploads, s.createUpload), Access: rest.Tenants, Mode: rest.Local, ID: "createUpload",
			Summary: "Upload a file of up to 64 MiB for a gang's files or project attribute",
			Request: rest.File{"application/octet-stream"}, Responses: rest.Responses{201: client.Upload{}}, Errors: []int{400, 413}},
		{Method: "GET", Path: uploadsPath, Serve: limitConcurrency(maxUploads, s.listUploads), Access: rest.Tenants, Mode: rest.Local, ID: "listUploads",
			Summary: "List the caller's uploads that stay valid for at least 24 hours", Responses: rest.Responses{200: client.Uploads{}}},
	}
}

// clusterRoutes returns the routes that inspect and administer the cluster.
func (s *Server) clusterRoutes() []rest.Route {
	diagnose := limitConcurrency(maxDoctorRuns, s.diagnose)
	return []rest.Route{
		{Method: "GET", Path: "/v1/cluster", Serve: s.getCluster, Access: rest.Viewers, ID: "getCluster",
			Summary:   "List nodes and their GPUs",
			Responses: rest.Responses{200: client.Cluster{}}, Params: "node", Errors: []int{400}},
		{Method: "GET", Path: "/v1/pools", Serve: s.listPools, Access: rest.Viewers, ID: "listPools",
			Summary:   "List capacity pools and their wanted sizes",
			Responses: rest.Responses{200: client.Pools{}}},
		{Method: "GET", Path: "/v1/shares", Serve: s.getShares, Access: rest.ViewersAndTenants, ID: "getShares",
			Summary:   "Get GPU usage and fair share by tenant and tier",
			Responses: rest.Responses{200: client.Shares{}}},
		{Method: "GET", Path: "/v1/maintenance", Serve: s.listWindows, Access: rest.Viewers, ID: "listWindows",
			Summary:   "List maintenance windows",
			Responses: rest.Responses{200: client.Maintenance{}}},
		{Method: "PUT", Path: "/v1/maintenance/{name}", Serve: s.planWindow, Access: rest.Operators, ID: "planWindow",
			Summary: "Create or replace a maintenance window",
			Request: client.Window{}, Responses: rest.Responses{200: client.Maintenance{}}, Errors: []int{400, 422}},
		{Method: "DELETE", Path: "/v1/maintenance/{name}", Serve: s.cancelWindow, Access: rest.Operators, ID: "callWindowOff",
			Summary:   "Delete a maintenance window",
			Responses: rest.Responses{200: client.Maintenance{}}, Errors: []int{404}},
		{Method: "GET", Path: "/v1/quarantine", Serve: s.listQuarantines, Access: rest.Viewers, ID: "listQuarantine",
			Summary:   "List quarantined GPUs",
			Responses: rest.Responses{200: client.Quarantine{}}},
		{Method: "PUT", Path: "/v1/quarantine/{gpu}", Serve: s.startQuarantine, Access: rest.Operators, ID: "startQuarantine",
			Summary: "Quarantine a GPU by UUID; a gang that is using it continues",
			Request: client.QuarantineRequest{}, Responses: rest.Responses{200: client.Quarantine{}}, Errors: []int{400, 422}},
		{Method: "DELETE", Path: "/v1/quarantine/{gpu}", Serve: s.endQuarantine, Access: rest.Operators, ID: "endQuarantine",
			Summary:   "Release a quarantined GPU by UUID or UUID prefix",
			Responses: rest.Responses{200: client.Quarantine{}}, Errors: []int{404, 422}},
		{Method: "GET", Path: "/v1/tokens", Serve: s.listTokens, Access: rest.Operators, ID: "listTokens",
			Summary:   "List tokens",
			Responses: rest.Responses{200: client.Tokens{}}},
		{Method: "POST", Path: "/v1/tokens", Serve: s.createToken, Access: rest.Operators, ID: "createToken",
			Summary: "Create a token; its secret is returned only once",
			Request: client.TokenRequest{}, Responses: rest.Responses{201: client.CreatedToken{}}, Errors: []int{400, 422}},
		{Method: "DELETE", Path: "/v1/tokens/{id}", Serve: s.revokeToken, Access: rest.Operators, ID: "revokeToken",
			Summary:   "Revoke a token",
			Responses: rest.Responses{200: client.Tokens{}}, Errors: []int{404}},
		{Method: "GET", Path: "/v1/doctor", Serve: diagnose, Access: rest.Operators, Mode: rest.LeaderIfKnown, ID: "examine",
			Summary:   "Run cluster diagnostics",
			Responses: rest.Responses{200: client.Report{}}},
		{Method: "POST", Path: "/v1/doctor", Serve: diagnose, Access: rest.Operators, Mode: rest.LeaderIfKnown, ID: "mend",
			Summary:   "Run cluster diagnostics and apply safe repairs",
			Responses: rest.Responses{200: client.Report{}}},
	}
}

// agentRoutes returns the routes that each agent serves itself, without forwarding.
func (s *Server) agentRoutes(metricsHandler http.Handler) []rest.Route {
	return []rest.Route{
		{Method: "GET", Path: "/healthz", Serve: s.healthz, Access: rest.Public, Mode: rest.Local, ID: "getHealth",
			Summary:   "Liveness check",
			Responses: rest.Responses{200: Health{}}},
		{Method: "GET", Path: "/readyz", Serve: s.readyz, Access: rest.Public, Mode: rest.Local, ID: "getReadiness",
			Summary:   "Readiness check: the agent is the leader or knows the leader",
			Responses: rest.Responses{200: client.Readiness{}}, Errors: []int{503}},
		{Method: "GET", Path: "/openapi.json", Serve: s.getDocument, Access: rest.Public, Mode: rest.Local, ID: "getDocument",
			Summary:   "Get this OpenAPI document",
			Responses: rest.Responses{200: rest.File{"application/json"}}},
		{Method: "GET", Path: "/metrics", Serve: serveWith(metricsHandler), Access: rest.Viewers, Mode: rest.Local, ID: "getMetrics",
			Summary:   "Get Prometheus metrics",
			Responses: rest.Responses{200: rest.File{"text/plain"}}},
	}
}

func pageRoutes(page http.Handler) []rest.Route {
	return []rest.Route{
		{Method: "GET", Path: "/ui/", Serve: serveWith(page), Access: rest.Public, Mode: rest.Local, ID: "getPage",
			Summary:   "Get the web UI",
			Responses: rest.Responses{200: rest.File{"text/html"}}},
	}
}

func serveWith(h http.Handler) rest.Handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		h.ServeHTTP(w, r)
		return nil
	}
}

// routes returns the table from which both the router and the OpenAPI document are built.
func (s *Server) routes(metricsHandler, page http.Handler) []rest.Route {
	table := slices.Concat(s.gangRoutes(), s.checkpointRoutes(), s.outputRoutes(), s.projectRoutes(), s.clusterRoutes(), s.reportRoutes(), s.consoleRoutes(), s.consoleDownloadRoutes(), s.agentRoutes(metricsHandler))
	if s.arrays != nil {
		table = append(table, s.arrayRoutes()...)
	}
	if s.modelRegistry.models != nil {
		table = append(table, s.registryRoutes()...)
	}
	if s.videos != nil {
		table = append(table, s.videos.Routes()...)
	}
	if s.webhooks != nil {
		table = append(table, s.webhooks.Routes()...)
	}
	if page != nil {
		table = append(table, pageRoutes(page)...)
	}
	return table
}

package api

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/console"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// ConsoleSummary holds the data that every page of the console shows. For a tenant, it omits maintenance windows,
// quarantines and conditions.
type ConsoleSummary struct {
	Role           string                    `json:"role" jsonschema:"The caller's role"`
	Tenant         string                    `json:"tenant,omitempty" jsonschema:"The caller's tenant"`
	Now            int64                     `json:"now_ms" jsonschema:"The leader's clock in Unix milliseconds"`
	LifetimeMillis int64                     `json:"lifetime_ms" jsonschema:"How long the snapshot is cached"`
	Videos         bool                      `json:"videos" jsonschema:"The video service is enabled, and within the token's scope"`
	Levels         []string                  `json:"levels,omitempty"`
	Gangs          console.GangCounts        `json:"gangs"`
	Shares         client.Shares             `json:"shares"`
	Windows        []client.WindowStatus     `json:"windows,omitempty"`
	Quarantines    []client.QuarantineStatus `json:"quarantines,omitempty"`
	Conditions     []client.Finding          `json:"conditions,omitempty"`
	Validating     map[string]int            `json:"validating,omitempty" jsonschema:"Rendered videos by phase of validation; not for tenants"`
}

// consoleHandler serves a request from a snapshot. tenant is empty for a caller that may see all tenants.
type consoleHandler func(w http.ResponseWriter, r *http.Request, snapshot *console.Snapshot, tenant string) error

func (s *Server) consoleRoutes() []rest.Route {
	cache := console.NewCache(s.scheduler)
	cached := func(serve consoleHandler) rest.Handler {
		return func(w http.ResponseWriter, r *http.Request) error {
			snapshot, err := cache.Get(r.Context())
			if err != nil {
				return err
			}
			if caller := rest.InfoOf(r).Caller; caller.Role == auth.Tenant {
				return serve(w, r, snapshot, caller.Tenant)
			}
			return serve(w, r, snapshot, "")
		}
	}
	return []rest.Route{
		{Method: "GET", Path: "/v1/console/identity", Serve: getConsoleIdentity, Access: rest.ViewersAndTenantsOfAnyScope, Mode: rest.Local, ID: "getConsoleIdentity",
			Summary:   "Get the caller's token, whose ID is empty without authentication (unstable)",
			Responses: rest.Responses{200: client.Token{}}},
		{Method: "GET", Path: "/v1/console/summary", Serve: cached(s.getConsoleSummary), Access: rest.ViewersAndTenants, ID: "getConsoleSummary",
			Summary:   "Get cached totals for the console (unstable)",
			Responses: rest.Responses{200: ConsoleSummary{}}},
		{Method: "GET", Path: "/v1/console/map", Serve: cached(getConsoleMap), Access: rest.ViewersAndTenants, ID: "getConsoleMap",
			Summary:   "Get the cached GPU map for the console (unstable)",
			Responses: rest.Responses{200: console.GPUMap{}}},
		{Method: "GET", Path: "/v1/console/gangs", Serve: cached(listConsoleGangs), Access: rest.ViewersAndTenants, ID: "listConsoleGangs",
			Summary:   "List cached gangs for the console (unstable)",
			Responses: rest.Responses{200: ConsoleGangs{}}, Params: "phase tenant tier code search page", Errors: []int{400}},
		{Method: "GET", Path: "/v1/console/nodes/{name}", Serve: cached(getConsoleNode), Access: rest.Viewers, ID: "getConsoleNode",
			Summary:   "Get a cached node for the console (unstable)",
			Responses: rest.Responses{200: client.NodeStatus{}}, Errors: []int{404}},
	}
}

func getConsoleIdentity(w http.ResponseWriter, r *http.Request) error {
	rest.WriteJSON(w, http.StatusOK, tokenView(rest.InfoOf(r).Caller))
	return nil
}

func (s *Server) getConsoleSummary(w http.ResponseWriter, r *http.Request, snapshot *console.Snapshot, tenant string) error {
	out := ConsoleSummary{
		Role: string(rest.InfoOf(r).Caller.Role), Tenant: tenant, Now: time.Now().UnixMilli(), LifetimeMillis: snapshot.Lifetime().Milliseconds(),
		Videos: s.videos != nil && rest.InfoOf(r).Caller.Scope.Allows(auth.ScopeVideos), Levels: s.levels, Gangs: snapshot.Counts(tenant), Shares: sharesView(snapshot.Shares),
	}
	conditions := snapshot.Conditions
	if tenant == "" && s.videos != nil {
		status := s.videos.Validation()
		out.Validating = status.Phases
		conditions = append(status.Outage.Conditions(), conditions...)
	}
	if tenant != "" {
		out.Shares = sharesView(tenantShares(snapshot.Shares, tenant))
	} else {
		out.Windows = convertAll(snapshot.Windows, windowView)
		out.Quarantines = convertAll(snapshot.Quarantines, quarantineView)
		out.Conditions = convertAll(conditions, func(c ganginfo.Condition) client.Finding {
			return client.Finding{Where: c.Where, Problem: c.Problem, Advice: c.Remedy}
		})
	}
	rest.WriteJSON(w, http.StatusOK, out)
	return nil
}

func getConsoleMap(w http.ResponseWriter, r *http.Request, snapshot *console.Snapshot, tenant string) error {
	document, err := snapshot.Map(tenant)
	if err != nil {
		return fmt.Errorf("encode the GPU map: %w", err)
	}
	body := document.JSON
	h := w.Header()
	if slices.Contains(strings.Split(strings.ReplaceAll(r.Header.Get("Accept-Encoding"), " ", ""), ","), "gzip") {
		body = document.Gzip
		h.Set("Content-Encoding", "gzip")
	}
	h.Set("Vary", "Accept-Encoding")
	h.Set("Content-Type", "application/json")
	h.Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body) // the client may have disconnected
	return nil
}

func getConsoleNode(w http.ResponseWriter, r *http.Request, snapshot *console.Snapshot, _ string) error {
	node, found := snapshot.Node(r.PathValue("name"))
	if !found {
		return &rest.Problem{Status: http.StatusNotFound, Code: client.CodeNotFound, Param: "name", Message: fmt.Sprintf("node %q not found", r.PathValue("name"))}
	}
	rest.WriteJSON(w, http.StatusOK, node)
	return nil
}

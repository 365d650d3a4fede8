package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/api/videoapi"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/timeline"
)

// newRouter returns the handler for the route table. It responds with 404 or 405 to all other requests.
func (s *Server) newRouter() http.Handler {
	mux := http.NewServeMux()
	modes := map[rest.Mode]func(rest.Route) http.HandlerFunc{
		rest.Quick: s.serveQuick, rest.Stream: s.serveStream, rest.Local: s.serveLocal, rest.LocalStream: s.serveLocalStream, rest.LeaderIfKnown: s.serveLeaderIfKnown,
	}
	crossOrigin := map[string]bool{} // keyed by path, so that it also covers the path's OPTIONS route
	handle := func(pattern string, rt rest.Route) {
		serve := s.withAccessControl(rt, modes[rt.Mode](rt))
		if rt.TokenInForm {
			serve = withFormToken(serve)
		}
		if crossOrigin[rt.Path] {
			serve = s.withCORS(serve)
		}
		mux.Handle(pattern, s.withMetrics(rt, serve))
	}
	public := func(pattern, method, path string, serve rest.Handler) {
		handle(pattern, rest.Route{Method: method, Path: path, Serve: serve, Access: rest.Public, Mode: rest.Local})
	}
	allowed := map[string][]string{}
	for _, rt := range s.routeTable {
		crossOrigin[rt.Path] = rt.CrossOrigin
		handle(rt.Method+" "+rt.Path, rt)
		allowed[rt.Path] = append(allowed[rt.Path], rt.Method)
	}
	for path, methods := range allowed {
		for _, method := range unsupportedMethods(methods) {
			public(method+" "+path, method, path, methodNotAllowed(methods))
		}
	}
	if allowed["/ui/"] != nil {
		public("GET /{$}", "GET", "/", serveWith(http.RedirectHandler("/ui/", http.StatusFound)))
	}
	public("/", "", "/", noSuchPath)
	return mux
}

// unsupportedMethods returns the methods that a path does not have. Each is registered separately, because a ServeMux
// pattern without a method conflicts with one that has a method and a wildcard. HEAD is omitted, because GET covers
// it.
func unsupportedMethods(methods []string) []string {
	return slices.DeleteFunc([]string{"GET", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "TRACE", "QUERY"}, func(m string) bool {
		return slices.Contains(methods, m)
	})
}

// serveLocal serves a route on the agent that receives the request.
func (s *Server) serveLocal(rt rest.Route) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := rt.Serve(w, r); err != nil {
			s.fail(w, r, err)
		}
	}
}

// serveStream serves a long-lived route on the leader.
func (s *Server) serveStream(rt rest.Route) http.HandlerFunc {
	return s.withStreamLimits(func(w http.ResponseWriter, r *http.Request) { s.serveOnLeader(w, r, rt.Serve) })
}

// serveLocalStream serves a long-lived route on the agent that receives the request.
func (s *Server) serveLocalStream(rt rest.Route) http.HandlerFunc {
	return s.withStreamLimits(s.serveLocal(rt))
}

// withStreamLimits limits the streams of each caller, and ends a stream when the caller's token becomes invalid.
func (s *Server) withStreamLimits(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if caller := rest.InfoOf(r).Caller; s.gate != nil {
			counter := s.streams
			key := "token " + caller.ID
			if videoapi.IsSignedURL(r) {
				counter = s.signedDownloads
				key = "signed URLs of " + r.PathValue("id")
			}
			if !counter.Acquire(key) {
				s.fail(w, r, fmt.Errorf("concurrent stream limit reached for %s: %w", key, gang.ErrOverloaded))
				return
			}
			defer counter.Release(key)
			if caller.ID != "" {
				ctx, release := s.gate.WatchToken(r.Context(), caller)
				defer release()
				r = r.WithContext(ctx)
			}
		}
		// Nothing more is read from the request, and an expired read deadline would end the stream.
		_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
		next(w, r)
	}
}

// serveQuick serves a route on the leader, with a timeout.
func (s *Server) serveQuick(rt rest.Route) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		s.refusals.ResetRetry(r)
		if caller := rest.InfoOf(r).Caller; caller.Role != auth.Operator {
			if err := s.admitTenantRequest(caller); err != nil {
				s.fail(w, r, err)
				return
			}
			defer s.inFlightByToken.Release(caller.ID)
			defer s.inFlight.Release("")
		}
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		s.serveOnLeader(w, r.WithContext(timeline.Begin(ctx)), rt.Serve)
	}
}

// admitTenantRequest limits the tenants' requests that wait for the leader. Each token has a limit, so that one
// tenant cannot starve the others. All tenants share another limit, so that they cannot starve an operator.
func (s *Server) admitTenantRequest(caller auth.Token) error {
	if !s.inFlightByToken.Acquire(caller.ID) {
		return fmt.Errorf("concurrent request limit reached for token %s: %w", caller.ID, gang.ErrOverloaded)
	}
	if !s.inFlight.Acquire("") {
		s.inFlightByToken.Release(caller.ID)
		return fmt.Errorf("concurrent request limit reached across all tenants: %w", gang.ErrOverloaded)
	}
	return nil
}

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

// router serves the route table, and answers 404 or 405 to everything else.
func (s *Server) router() http.Handler {
	mux := http.NewServeMux()
	modes := map[rest.Mode]func(rest.Route) http.HandlerFunc{rest.Quick: s.quick, rest.Stream: s.stream, rest.Local: s.own, rest.LeaderIfKnown: s.anywhere}
	crossOrigin := map[string]bool{} // by path, to cover OPTIONS
	handle := func(pattern string, rt rest.Route) {
		serve := s.guarded(rt, modes[rt.Mode](rt))
		if crossOrigin[rt.Path] {
			serve = s.withCORS(serve)
		}
		mux.Handle(pattern, s.measured(rt, serve))
	}
	public := func(pattern, method, path string, serve rest.Handler) {
		handle(pattern, rest.Route{Method: method, Path: path, Serve: serve, Access: rest.Anybody, Mode: rest.Local})
	}
	allowed := map[string][]string{}
	for _, rt := range s.table {
		crossOrigin[rt.Path] = rt.CrossOrigin
		handle(rt.Method+" "+rt.Path, rt)
		allowed[rt.Path] = append(allowed[rt.Path], rt.Method)
	}
	for path, methods := range allowed {
		for _, method := range othersThan(methods) {
			public(method+" "+path, method, path, methodNotAllowed(methods))
		}
	}
	if allowed["/ui/"] != nil {
		public("GET /{$}", "GET", "/", serveWith(http.RedirectHandler("/ui/", http.StatusFound)))
	}
	public("/", "", "/", noSuchPath)
	return mux
}

// othersThan are the methods that a path does not have. They are named one by one, since a pattern
// without a method would contradict one with a method and a wildcard. So would HEAD, which GET
// stands for.
func othersThan(methods []string) []string {
	return slices.DeleteFunc([]string{"GET", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "TRACE", "QUERY"}, func(m string) bool {
		return slices.Contains(methods, m)
	})
}

// own serves what each agent answers for itself.
func (s *Server) own(rt rest.Route) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := rt.Serve(w, r); err != nil {
			s.fail(w, r, err)
		}
	}
}

// stream serves what may last, on the leader, for as long as the token stands that it
// came with.
func (s *Server) stream(rt rest.Route) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if who := rest.VisitOf(r).Who; s.gate != nil {
			open := s.streams
			by := "token " + who.ID
			if videoapi.IsLink(r) {
				open = s.linked
				by = "signed URLs of " + r.PathValue("id")
			}
			if !open.Take(by) {
				s.fail(w, r, fmt.Errorf("concurrent stream limit reached for %s: %w", by, gang.ErrOverloaded))
				return
			}
			defer open.Give(by)
			if who.ID != "" {
				ctx, leave := s.gate.Stay(r.Context(), who)
				defer leave()
				r = r.WithContext(ctx)
			}
		}
		// There is no body to wait for, and a deadline that passes would end
		// the stream.
		_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
		s.onLeader(w, r, rt.Serve)
	}
}

// quick serves what has to be done soon, on the leader.
func (s *Server) quick(rt rest.Route) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		s.refusals.ResetRetry(r)
		if who := rest.VisitOf(r).Who; who.Role != auth.Operator {
			if err := s.roomForTenant(who); err != nil {
				s.fail(w, r, err)
				return
			}
			defer s.askedBy.Give(who.ID)
			defer s.asked.Give("")
		}
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		s.onLeader(w, r.WithContext(timeline.Begin(ctx)), rt.Serve)
	}
}

// roomForTenant bounds the requests that wait for the leader, so that others find room beside one
// tenant, and an operator beside all of them.
func (s *Server) roomForTenant(who auth.Token) error {
	if !s.askedBy.Take(who.ID) {
		return fmt.Errorf("concurrent request limit reached for token %s: %w", who.ID, gang.ErrOverloaded)
	}
	if !s.asked.Take("") {
		s.askedBy.Give(who.ID)
		return fmt.Errorf("concurrent request limit reached across all tenants: %w", gang.ErrOverloaded)
	}
	return nil
}

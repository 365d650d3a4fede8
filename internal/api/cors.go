package api

import (
	"net/http"
	"slices"

	"github.com/rs/cors"

	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/video"
)

// corsMaxAge is how many seconds a browser may cache a preflight response.
const corsMaxAge = 600

var corsExposedHeaders = []string{
	"Accept-Ranges", "Content-Disposition", "Content-Range", "ETag", "Idempotent-Replayed", "Location", "Openai-Poll-After-Ms",
	"Retry-After", "WWW-Authenticate", "X-Ratelimit-Limit-Requests", "X-Ratelimit-Remaining-Requests", "X-Ratelimit-Reset-Requests",
	requestIDHeader, "X-Should-Retry",
}

// withCORS answers preflight requests and adds CORS headers. It wraps access control, because
// preflights have no token, and pages must be able to read errors.
func (s *Server) withCORS(next http.HandlerFunc) http.HandlerFunc {
	policy := cors.New(cors.Options{
		AllowOriginFunc: s.allowsOrigin,
		AllowedMethods:  []string{http.MethodGet, http.MethodHead, http.MethodPost, http.MethodDelete},
		AllowedHeaders:  []string{"*"}, // the X-Stainless-* headers of OpenAI's SDKs vary by version
		ExposedHeaders:  corsExposedHeaders,
		MaxAge:          corsMaxAge,
	})
	return func(w http.ResponseWriter, r *http.Request) {
		// On a forwarded request, the forwarding agent has already set the CORS headers. Browsers reject duplicates.
		if len(s.videos.Origins()) == 0 || r.Header.Get(forwardedHeader) != "" {
			next(w, r)
			return
		}
		policy.ServeHTTP(w, r, next)
	}
}

// allowsOrigin reports whether a web origin may use the video routes. It ignores the wildcard if authentication is
// disabled, because the origin check is then the only protection.
func (s *Server) allowsOrigin(origin string) bool {
	origins := s.videos.Origins()
	return slices.Contains(origins, origin) || s.gate != nil && slices.Contains(origins, video.AnyOrigin)
}

// fromAllowedOrigin reports whether a page that may use the route sent the request.
func (s *Server) fromAllowedOrigin(r *http.Request, rt rest.Route) bool {
	return rt.CrossOrigin && s.allowsOrigin(r.Header.Get("Origin"))
}

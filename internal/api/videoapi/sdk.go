package videoapi

import (
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
)

const (
	// retryCountHeader numbers the attempts of a call in OpenAI's SDKs, from 0.
	retryCountHeader = "X-Stainless-Retry-Count"
	// refusalTTL is how long a refusal is remembered. It is well above the SDKs' pause after "Retry-After: 1".
	refusalTTL = time.Minute
)

// Refusals remembers the tenants whose video requests this agent recently refused because of overload or failover,
// often without reading the body. The retry of such a request must not be matched to an earlier, identical video.
//
// Refusals because of a tenant's limits are not recorded here. The video service tracks those.
type Refusals struct {
	mu            sync.Mutex
	lastRefusedAt map[string]time.Time
}

func isKeylessCreate(r *http.Request) bool {
	return r.Method == http.MethodPost && r.Header.Get("Idempotency-Key") == "" &&
		(r.URL.Path == "/v1/videos" || strings.HasSuffix(r.URL.Path, "/remix"))
}

// Record remembers p if it refuses the first attempt of a call. It ignores later attempts, because an earlier attempt
// of the same call may have been accepted.
func (s *Refusals) Record(r *http.Request, p *rest.Problem) {
	refused := p.Status == http.StatusServiceUnavailable || p.Code == client.CodeOverloaded
	if !refused || !isKeylessCreate(r) || r.Header.Get(retryCountHeader) != "0" {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lastRefusedAt == nil {
		s.lastRefusedAt = make(map[string]time.Time)
	}
	maps.DeleteFunc(s.lastRefusedAt, func(_ string, at time.Time) bool { return time.Since(at) > refusalTTL })
	s.lastRefusedAt[rest.InfoOf(r).Caller.Tenant] = time.Now()
}

// ResetRetry marks a retry as a first attempt if the tenant was recently refused. It rewrites the request's header,
// so the leader sees the change too.
func (s *Refusals) ResetRetry(r *http.Request) {
	if !isKeylessCreate(r) || r.Header.Get(retryCountHeader) == "" {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.lastRefusedAt[rest.InfoOf(r).Caller.Tenant]) <= refusalTTL {
		r.Header.Set(retryCountHeader, "0")
	}
}

// These paths cannot be registered as routes, because they overlap /v1/videos/{id}/content.
var unimplementedPattern = regexp.MustCompile(`^/v1/videos/(edits|extensions|characters)(/|$)`)

// Unimplemented returns an error for the routes of OpenAI's video API that gangd lacks, else nil.
func Unimplemented(r *http.Request) error {
	m := unimplementedPattern.FindStringSubmatch(r.URL.Path)
	if m == nil {
		return nil
	}
	return &rest.Problem{Status: http.StatusNotFound, Code: client.CodeNotImplemented,
		Message: fmt.Sprintf("video %s are not implemented by gangd: remix a video, or create one with input_reference", m[1])}
}

package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/api/videoapi"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
)

// retryAfterSeconds returns the value of Retry-After. For a known outage of the blob store, it exceeds
// client.DefaultRetryTimeout, so that commands report the outage immediately instead of retrying.
func retryAfterSeconds(err error) int {
	if errors.Is(err, gang.ErrStoreUnavailable) {
		return 30
	}
	return 1
}

func internalProblem() *rest.Problem {
	return &rest.Problem{Status: http.StatusInternalServerError, Code: client.CodeInternal, Message: "internal server error; see the agent's log"}
}

// problemOf returns the HTTP response for an error.
func problemOf(err error) *rest.Problem {
	var (
		known      *rest.Problem
		unreadable *config.ParseError
		refused    *gang.RefusedError
		limited    *gang.RateLimitError
		tooLarge   *http.MaxBytesError
	)
	switch {
	case errors.As(err, &known):
		return known
	case errors.As(err, &unreadable):
		return &rest.Problem{Status: http.StatusBadRequest, Code: client.CodeUnreadable, Param: unreadable.Field(), Message: err.Error()}
	case errors.As(err, &refused):
		return &rest.Problem{Status: http.StatusUnprocessableEntity, Code: client.CodeRefused, Param: refused.Field, Gang: refused.Gang, Refusal: refused.Code, Message: err.Error()}
	case errors.As(err, &limited):
		return &rest.Problem{Status: http.StatusTooManyRequests, Code: client.CodeRateLimitExceeded, Message: err.Error(), RetryAfter: int(limited.RetryAfter/time.Second) + 1}
	case errors.Is(err, gang.ErrOperatorHold):
		return &rest.Problem{Status: http.StatusForbidden, Code: client.CodeForbidden, Param: "id", Message: err.Error()}
	case errors.As(err, &tooLarge):
		return &rest.Problem{Status: http.StatusRequestEntityTooLarge, Code: client.CodeTooLarge,
			Message: fmt.Sprintf("the request body exceeds %d bytes: upload large inputs as files, or split the submission", tooLarge.Limit)}
	case deniedProblem(err) != nil:
		return deniedProblem(err)
	case registryProblem(err) != nil:
		return registryProblem(err)
	case errors.Is(err, auth.ErrNoToken):
		return &rest.Problem{Status: http.StatusNotFound, Code: client.CodeNotFound, Param: "id", Message: err.Error()}
	case errors.Is(err, gang.ErrKeyReused):
		return &rest.Problem{Status: http.StatusUnprocessableEntity, Code: client.CodeIdempotencyKeyReused, Param: "Idempotency-Key", Message: err.Error()}
	case errors.Is(err, gang.ErrNoQuarantine):
		return &rest.Problem{Status: http.StatusNotFound, Code: client.CodeNotFound, Param: "gpu", Message: err.Error()}
	case errors.Is(err, gang.ErrNoWindow):
		return &rest.Problem{Status: http.StatusNotFound, Code: client.CodeNotFound, Param: "name", Message: err.Error()}
	case errors.Is(err, gang.ErrNotFound): // a fixed message, so that hidden and missing gangs look alike
		return &rest.Problem{Status: http.StatusNotFound, Code: client.CodeNotFound, Param: "id", Message: gang.ErrNotFound.Error()}
	case errors.Is(err, gang.ErrNotWaiting):
		return &rest.Problem{Status: http.StatusConflict, Code: client.CodeNotWaiting, Param: "id", Message: err.Error()}
	case errors.Is(err, gang.ErrTerminal):
		return &rest.Problem{Status: http.StatusConflict, Code: client.CodeEnded, Param: "id", Message: err.Error()}
	case errors.Is(err, gang.ErrOverloaded):
		return &rest.Problem{Status: http.StatusTooManyRequests, Code: client.CodeOverloaded, Message: err.Error(), RetryAfter: 1}
	case errors.Is(err, gang.ErrNotNow):
		return &rest.Problem{Status: http.StatusServiceUnavailable, Code: client.CodeNotNow, Message: err.Error(), RetryAfter: retryAfterSeconds(err)}
	case errors.Is(err, gang.ErrOutcomeUnknown):
		return &rest.Problem{Status: http.StatusBadGateway, Code: client.CodeNotLeading, Message: err.Error(), RetryAfter: 1}
	case errors.Is(err, gang.ErrNotLeading):
		return &rest.Problem{Status: http.StatusServiceUnavailable, Code: client.CodeNotLeading, Message: err.Error(), RetryAfter: 1}
	case errors.Is(err, gang.ErrStoreUnavailable):
		return storeProblem("serve the request", err)
	case errors.Is(err, context.DeadlineExceeded):
		return &rest.Problem{Status: http.StatusGatewayTimeout, Code: client.CodeTimeout, Cause: err, RetryAfter: 1,
			Message: fmt.Sprintf("the request timed out after %s and may still take effect", requestTimeout)}
	}
	p := internalProblem()
	p.Cause = err
	return p
}

// fail sends an error response, and logs the cause of a server error.
func (s *Server) fail(w http.ResponseWriter, r *http.Request, err error) {
	if errors.Is(err, context.Canceled) && r.Context().Err() != nil {
		return // the client has disconnected
	}
	p := videoapi.ForCaller(r, problemOf(err))
	s.refusals.Record(r, p)
	if p.Status >= http.StatusInternalServerError && p.Cause != nil {
		s.log.Error("request failed", "method", r.Method, "path", auth.Redact(r.URL.Path), "status", p.Status,
			"id", r.Header.Get(requestIDHeader), "error", p.Cause)
	}
	writeProblem(w, p)
}

func writeProblem(w http.ResponseWriter, p *rest.Problem) {
	detail := client.ErrorDetail{Message: p.Message, Type: "invalid_request_error", Code: p.Code, Gang: p.Gang, Refusal: string(p.Refusal), Import: p.Import}
	if p.Status >= http.StatusInternalServerError {
		detail.Type = "server_error"
	}
	if p.Param != "" {
		detail.Param = &p.Param
	}
	if p.RetryAfter > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(p.RetryAfter))
	} else {
		w.Header().Set("X-Should-Retry", "false")
	}
	if p.Status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Bearer realm="gangd"`)
	}
	w.Header().Set("Cache-Control", "no-store")
	rest.WriteJSON(w, p.Status, client.ErrorBody{Error: detail})
}

func methodNotAllowed(methods []string) rest.Handler {
	allow := strings.Join(methods, ", ")
	return func(w http.ResponseWriter, r *http.Request) error {
		if err := videoapi.Unimplemented(r); err != nil {
			return err
		}
		w.Header().Set("Allow", allow)
		return &rest.Problem{Status: http.StatusMethodNotAllowed, Code: "method_not_allowed",
			Message: fmt.Sprintf("method %s is not allowed for %s: use %s", r.Method, r.URL.Path, allow)}
	}
}

func noSuchPath(_ http.ResponseWriter, r *http.Request) error {
	if err := videoapi.Unimplemented(r); err != nil {
		return err
	}
	return &rest.Problem{Status: http.StatusNotFound, Code: client.CodeNotFound, Message: fmt.Sprintf("path %s not found", r.URL.Path)}
}

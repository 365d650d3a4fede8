package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
)

// problem is an error that knows its answer.
type problem struct {
	status  int
	code    string
	param   string
	gang    string
	refusal gang.RefusalCode
	message string
	// retryAfter is in seconds; 0 where a retry is of no use.
	retryAfter int
	cause      error
}

func (p *problem) Error() string { return p.message }
func (p *problem) Unwrap() error { return p.cause }

func invalid(param, format string, args ...any) *problem {
	return &problem{status: http.StatusBadRequest, code: client.CodeInvalidParameter, param: param, message: fmt.Sprintf(format, args...)}
}

func internalProblem() *problem {
	return &problem{status: http.StatusInternalServerError, code: client.CodeInternal, message: "internal server error; see the agent's log"}
}

// problemOf decides the answer to an error.
func problemOf(err error) *problem {
	var (
		known      *problem
		unreadable *config.UnreadableError
		refused    *gang.RefusedError
		limited    *gang.RateLimitError
		tooLarge   *http.MaxBytesError
	)
	switch {
	case errors.As(err, &known):
		return known
	case errors.As(err, &unreadable):
		return &problem{status: http.StatusBadRequest, code: client.CodeUnreadable, param: unreadable.Field(), message: err.Error()}
	case errors.As(err, &refused):
		return &problem{status: http.StatusUnprocessableEntity, code: client.CodeRefused, param: refused.Field, gang: refused.Gang, refusal: refused.Code, message: err.Error()}
	case errors.As(err, &limited):
		return &problem{status: http.StatusTooManyRequests, code: client.CodeRateLimitExceeded, message: err.Error(), retryAfter: int(limited.RetryAfter/time.Second) + 1}
	case errors.Is(err, gang.ErrOperatorHold):
		return &problem{status: http.StatusForbidden, code: client.CodeForbidden, param: "id", message: err.Error()}
	case errors.As(err, &tooLarge):
		return &problem{status: http.StatusRequestEntityTooLarge, code: client.CodeTooLarge,
			message: fmt.Sprintf("the request body exceeds %d bytes: put large inputs in the blob store, or split the submission", tooLarge.Limit)}
	case deniedProblem(err) != nil:
		return deniedProblem(err)
	case registryProblem(err) != nil:
		return registryProblem(err)
	case errors.Is(err, auth.ErrNoToken):
		return &problem{status: http.StatusNotFound, code: client.CodeNotFound, param: "id", message: err.Error()}
	case errors.Is(err, gang.ErrKeyReused):
		return &problem{status: http.StatusUnprocessableEntity, code: client.CodeIdempotencyKeyReused, param: "Idempotency-Key", message: err.Error()}
	case errors.Is(err, gang.ErrNoQuarantine):
		return &problem{status: http.StatusNotFound, code: client.CodeNotFound, param: "gpu", message: err.Error()}
	case errors.Is(err, gang.ErrNoWindow):
		return &problem{status: http.StatusNotFound, code: client.CodeNotFound, param: "name", message: err.Error()}
	case errors.Is(err, gang.ErrNotFound): // a fixed message, so that hidden and missing gangs look alike
		return &problem{status: http.StatusNotFound, code: client.CodeNotFound, param: "id", message: gang.ErrNotFound.Error()}
	case errors.Is(err, gang.ErrNotWaiting):
		return &problem{status: http.StatusConflict, code: client.CodeNotWaiting, param: "id", message: err.Error()}
	case errors.Is(err, gang.ErrTerminal):
		return &problem{status: http.StatusConflict, code: client.CodeEnded, param: "id", message: err.Error()}
	case errors.Is(err, gang.ErrOverloaded):
		return &problem{status: http.StatusTooManyRequests, code: client.CodeOverloaded, message: err.Error(), retryAfter: 1}
	case errors.Is(err, gang.ErrNotNow):
		return &problem{status: http.StatusServiceUnavailable, code: client.CodeNotNow, message: err.Error(), retryAfter: 1}
	case errors.Is(err, gang.ErrOutcomeUnknown):
		return &problem{status: http.StatusBadGateway, code: client.CodeNotLeading, message: err.Error(), retryAfter: 1}
	case errors.Is(err, gang.ErrNotLeading):
		return &problem{status: http.StatusServiceUnavailable, code: client.CodeNotLeading, message: err.Error(), retryAfter: 1}
	case errors.Is(err, context.DeadlineExceeded):
		return &problem{status: http.StatusGatewayTimeout, code: client.CodeTimeout, cause: err, retryAfter: 1,
			message: fmt.Sprintf("the request timed out after %s and may still take effect", requestTimeout)}
	}
	p := internalProblem()
	p.cause = err
	return p
}

// fail answers with an error, and logs what is the server's fault.
func (s *Server) fail(w http.ResponseWriter, r *http.Request, err error) {
	if errors.Is(err, context.Canceled) && r.Context().Err() != nil {
		return // the client has left
	}
	p := problemOf(err)
	s.refusals.note(r, p)
	if p.status >= http.StatusInternalServerError && p.cause != nil {
		s.log.Error("request failed", "method", r.Method, "path", auth.Hide(r.URL.Path), "status", p.status,
			"id", r.Header.Get(requestIDHeader), "error", p.cause)
	}
	writeProblem(w, p)
}

func writeProblem(w http.ResponseWriter, p *problem) {
	detail := client.ErrorDetail{Message: p.message, Type: "invalid_request_error", Code: p.code, Gang: p.gang, Refusal: string(p.refusal)}
	if p.status >= http.StatusInternalServerError {
		detail.Type = "server_error"
	}
	if p.param != "" {
		detail.Param = &p.param
	}
	if p.retryAfter > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(p.retryAfter))
	} else {
		w.Header().Set("X-Should-Retry", "false")
	}
	if p.status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Bearer realm="gangd"`)
	}
	w.Header().Set("Cache-Control", "no-store")
	writeJSON(w, p.status, client.ErrorBody{Error: detail})
}

// writeJSON sends a value. That the client has left by then is nobody's fault.
func writeJSON(w http.ResponseWriter, status int, value any) {
	body, err := encode(value)
	if err != nil {
		status, body = http.StatusInternalServerError, []byte(`{"error":{"message":"cannot encode the response","type":"server_error","param":null,"code":"internal"}}`)
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(status)
	_, _ = w.Write(body)
}

// readJSON decodes a small body; shape tells who sent another one what it is to be.
func readJSON(r *http.Request, into any, shape string) error {
	in := json.NewDecoder(r.Body)
	in.DisallowUnknownFields()
	if err := in.Decode(into); err != nil {
		return &problem{status: http.StatusBadRequest, code: client.CodeUnreadable, cause: asBadRequest(err),
			message: fmt.Sprintf("invalid request body (expected %s): %v", shape, err)}
	}
	return nil
}

func encode(value any) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(value)
	return b.Bytes(), err
}

func methodNotAllowed(methods []string) handlerFunc {
	allow := strings.Join(methods, ", ")
	return func(w http.ResponseWriter, r *http.Request) error {
		if err := unimplemented(r); err != nil {
			return err
		}
		w.Header().Set("Allow", allow)
		return &problem{status: http.StatusMethodNotAllowed, code: "method_not_allowed",
			message: fmt.Sprintf("method %s is not allowed for %s: use %s", r.Method, r.URL.Path, allow)}
	}
}

func noSuchPath(_ http.ResponseWriter, r *http.Request) error {
	if err := unimplemented(r); err != nil {
		return err
	}
	return &problem{status: http.StatusNotFound, code: client.CodeNotFound, message: fmt.Sprintf("path %s not found", r.URL.Path)}
}

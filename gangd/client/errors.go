package client

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"
)

// Error codes. They are stable across releases; messages are not.
const (
	CodeUnreadable           = "unreadable"             // the body is malformed
	CodeInvalidParameter     = "invalid_parameter"      // a parameter is invalid; see Error.Param
	CodeInvalidValue         = "invalid_value"          // like CodeInvalidParameter, but from the video service
	CodeUnauthenticated      = "unauthenticated"        // the token is missing or invalid
	CodeForbidden            = "forbidden"              // the token's role is insufficient
	CodeNotFound             = "not_found"              // the object does not exist, or belongs to another tenant
	CodeNoArtifact           = "no_artifact"            // there is nothing to download
	CodeNoFailure            = "no_failure"             // the logs record no failed rank
	CodeUploadQuota          = "upload_quota"           // the daily upload quota is used up
	CodeEnded                = "already_ended"          // the gang is in a terminal state
	CodeNotWaiting           = "not_waiting"            // the gang is not queued
	CodeNotRunning           = "not_running"            // the gang or member is not running
	CodeTooLarge             = "too_large"              // the body exceeds the size limit
	CodeUnsupportedMediaType = "unsupported_media_type" // the Content-Type is wrong
	CodeRefused              = "refused"                // the request is well-formed, but cannot be satisfied
	CodeOverloaded           = "overloaded"             // a queue or concurrency limit was reached
	CodeNotNow               = "not_now"                // the service is temporarily unavailable
	CodeNotReady             = "not_ready"              // the agent knows of no leader
	CodeNotLeading           = "not_leading"            // a failover is in progress; with status 502 the outcome is unknown
	CodeBlobStore            = "blob_store"             // the blob store failed
	CodeTimeout              = "timeout"                // the request timed out, and its outcome is unknown
	CodeInternal             = "internal"               // the agent failed; see its log
)

// Error codes of the video service.
const (
	CodeRateLimitExceeded    = "rate_limit_exceeded"    // the request is over a rate limit; see Error.RetryAfter
	CodeInsufficientQuota    = "insufficient_quota"     // the daily budget is used up
	CodeIdempotencyKeyReused = "idempotency_key_reused" // the key belongs to another request
	CodeNotCompleted         = "not_completed"          // only completed videos can be remixed, and only finished gangs rerun or deleted
	CodeNotImplemented       = "not_implemented"        // gangd does not implement this route of OpenAI's API
	CodeExpired              = "expired"                // the file has been deleted
)

const (
	maxErrorBytes        = 1 << 20
	maxRetryAfterSeconds = 60
)

// ErrorBody is the body of every error response.
type ErrorBody struct {
	Error ErrorDetail `json:"error" jsonschema:"The error"`
}

// ErrorDetail describes an error in the format of the OpenAI API.
type ErrorDetail struct {
	Message string  `json:"message" jsonschema:"Human-readable description; may span several lines"`
	Type    string  `json:"type" jsonschema:"invalid_request_error or server_error"`
	Param   *string `json:"param" jsonschema:"The invalid field or parameter, if any"`
	Code    string  `json:"code" jsonschema:"Stable machine-readable code"`
	Gang    string  `json:"gang,omitempty" jsonschema:"Name of the rejected gang in a submission"`
	Refusal string  `json:"refusal,omitempty" jsonschema:"With code refused: the refusal code, if the scheduler or policy rejected the gang"`

	Import *ImageImport `json:"import,omitempty" jsonschema:"With code converting: the progress"`
}

// Error is an error response from an agent.
type Error struct {
	ErrorDetail
	StatusCode int
	// RetryAfter is zero if retrying will not help.
	RetryAfter time.Duration
	// RequestID identifies the request in the agent's logs.
	RequestID string
}

func (e *Error) Error() string { return e.Message }

// safeToRetry reports whether the request had no effect and may succeed later.
func (e *Error) safeToRetry() bool {
	return e.RetryAfter > 0 && (e.StatusCode == http.StatusTooManyRequests || e.StatusCode == http.StatusServiceUnavailable)
}

// ErrorCode returns the code of the *Error in err's chain, or "" if there is none.
func ErrorCode(err error) string {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return ""
}

// ConnectionError means that no response arrived. The request may still have
// taken effect.
type ConnectionError struct {
	Address string
	Err     error
}

func (e *ConnectionError) Error() string {
	return fmt.Sprintf("cannot reach a gangd agent at %s: %v", e.Address, e.Err)
}

func (e *ConnectionError) Unwrap() error { return e.Err }

func (c *Client) responseError(resp *http.Response) error {
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxErrorBytes))
	var body ErrorBody
	if err != nil || json.Unmarshal(text, &body) != nil || body.Error.Message == "" {
		// net/http answers plaintext on a TLS port with this fixed text.
		if bytes.Contains(text, []byte("HTTP request to an HTTPS server")) {
			return fmt.Errorf("the agent at %s requires TLS: use an https:// address", c.shownAddress)
		}
		return fmt.Errorf("unexpected response %q (is %s a gangd agent?)", resp.Status, c.shownAddress)
	}
	seconds, _ := strconv.Atoi(resp.Header.Get("Retry-After")) // zero if the header is absent
	return &Error{
		ErrorDetail: body.Error,
		StatusCode:  resp.StatusCode,
		RetryAfter:  time.Duration(min(max(seconds, 0), maxRetryAfterSeconds)) * time.Second,
		RequestID:   resp.Header.Get("X-Request-Id"),
	}
}

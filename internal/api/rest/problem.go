package rest

import (
	"fmt"
	"net/http"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// Problem is an error with its HTTP response.
type Problem struct {
	Status  int
	Code    string
	Param   string
	Gang    string
	Refusal gang.RefusalCode
	Import  *client.ImageImport
	Message string
	// RetryAfter is in seconds, or 0 if a retry will not help.
	RetryAfter int
	// Cause is logged, and never sent.
	Cause error
}

// Error implements error.
func (p *Problem) Error() string { return p.Message }

// Unwrap returns the cause.
func (p *Problem) Unwrap() error { return p.Cause }

// Invalid returns a 400 for one parameter.
func Invalid(param, format string, args ...any) *Problem {
	return &Problem{Status: http.StatusBadRequest, Code: client.CodeInvalidParameter, Param: param, Message: fmt.Sprintf(format, args...)}
}

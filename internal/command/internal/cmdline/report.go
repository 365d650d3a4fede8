package cmdline

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/connect"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/gang"
)

// Error codes that the CLI has in addition to those of the API.
const (
	CodeUnreachable = "unreachable" // no agent answered
	CodeOther       = "other"       // the error has no code of its own
)

// ErrorReport describes an error for a program. Its fields are those of the API's errors.
type ErrorReport struct {
	Code    string `json:"code"`
	Refusal string `json:"refusal,omitempty"`
	Message string `json:"message"`
}

// codedError is an error that did not come from an agent, and has a code.
type codedError interface {
	error
	Code() string
}

type errorWithCode struct {
	error
	code string
}

func (e errorWithCode) Code() string  { return e.code }
func (e errorWithCode) Unwrap() error { return e.error }

// WithCode gives err a code, and keeps its message.
func WithCode(code string, err error) error { return errorWithCode{err, code} }

// Report returns the code and the message of an error.
func Report(err error) ErrorReport {
	report := ErrorReport{Code: CodeOther, Message: err.Error()}
	if e, ok := errors.AsType[*client.Error](err); ok {
		report.Code = e.Code
		report.Refusal = e.Refusal
	} else if e, ok := errors.AsType[*gang.RefusedError](err); ok {
		report.Code = client.CodeRefused
		report.Refusal = string(e.Code)
	} else if errors.As(err, new(*client.ConnectionError)) {
		report.Code = CodeUnreachable
	} else if errors.Is(err, connect.ErrDevCluster) {
		report.Code = client.CodeUnauthenticated
	} else if e, ok := errors.AsType[codedError](err); ok {
		report.Code = e.Code()
	}
	return report
}

// PrintError prints an error to standard error, followed by the hints that are not empty. With
// GANGD_ERROR_FORMAT=json, it prints one line of JSON, whose message includes the hints.
func PrintError(t *terminal.Terminal, report ErrorReport, hints ...string) {
	lines := []string{display.HangingIndent(display.CleanLines(report.Message))}
	for _, hint := range hints {
		if hint != "" {
			lines = append(lines, hint)
		}
	}
	report.Message = strings.Join(lines, "\n")
	if !t.JSONErrors {
		fmt.Fprintln(t.Err, "Error:", report.Message)
		return
	}
	_ = json.NewEncoder(t.Err).Encode(map[string]ErrorReport{"error": report}) // there is nowhere to report a failure
}

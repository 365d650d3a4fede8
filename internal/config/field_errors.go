package config

import (
	"errors"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/gang"
)

// fileRefusal is a refusal of a gang file that keeps its separate faults.
type fileRefusal struct {
	error
	faults hcl.Diagnostics
}

func (e fileRefusal) Unwrap() error { return e.error }

// FieldErrors lists the faults in an error of a gang by attribute, without their place in its file.
// It serves callers that have generated the file.
func FieldErrors(err error) []gang.FieldError {
	var diags hcl.Diagnostics
	if e, ok := errors.AsType[*UnreadableError](err); ok {
		diags = e.Diagnostics
	} else if e, ok := errors.AsType[fileRefusal](err); ok {
		diags = e.faults
	} else if e, ok := errors.AsType[*gang.RefusedError](err); ok {
		return []gang.FieldError{{Field: e.Field, Problem: e.Reason}}
	} else {
		return []gang.FieldError{{Problem: err.Error()}}
	}
	faults := make([]gang.FieldError, len(diags))
	for i := range diags {
		field := fieldOf(diags[i : i+1])
		faults[i] = gang.FieldError{Field: field, Problem: strings.TrimSuffix(strings.TrimPrefix(diags[i].Detail, field+": "), ".")}
	}
	return faults
}

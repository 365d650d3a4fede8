package config

import (
	"errors"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/gang"
)

// fileRefusal wraps the *gang.RefusedError for a gang file, and keeps the individual diagnostics for FieldErrors.
type fileRefusal struct {
	error
	diags hcl.Diagnostics
}

func (e fileRefusal) Unwrap() error { return e.error }

// FieldErrors splits a gang's error into one error per attribute, without source positions. It is for callers that
// generated the gang file.
func FieldErrors(err error) []gang.FieldError {
	var diags hcl.Diagnostics
	if e, ok := errors.AsType[*ParseError](err); ok {
		diags = e.Diagnostics
	} else if e, ok := errors.AsType[fileRefusal](err); ok {
		diags = e.diags
	} else if e, ok := errors.AsType[*gang.RefusedError](err); ok {
		return []gang.FieldError{{Field: e.Field, Problem: e.Reason}}
	} else {
		return []gang.FieldError{{Problem: err.Error()}}
	}
	fieldErrors := make([]gang.FieldError, len(diags))
	for i := range diags {
		field := fieldOf(diags[i : i+1])
		fieldErrors[i] = gang.FieldError{Field: field, Problem: strings.TrimSuffix(strings.TrimPrefix(diags[i].Detail, field+": "), ".")}
	}
	return fieldErrors
}

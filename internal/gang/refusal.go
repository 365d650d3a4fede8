package gang

import (
	"errors"
	"fmt"
)

// RefusedError rejects a request that is well-formed, but cannot be satisfied.
type RefusedError struct {
	// Code is set if the scheduler refused the gang.
	Code RefusalCode
	// Gang is the name of the rejected gang in a submission, and Field its rejected attribute. Each is empty if the
	// error is not specific to one.
	Gang, Field string
	Reason      string
	// Formatted, if set, replaces the whole message. It adds the position in the gang file.
	Formatted string
}

func (e *RefusedError) Error() string {
	if e.Formatted != "" {
		return e.Formatted
	}
	text := e.Reason
	if e.Field != "" {
		text = e.Field + ": " + text
	}
	if e.Gang != "" {
		text = fmt.Sprintf("gang %q: %s", e.Gang, text)
	}
	return text
}

// Refuse returns a RefusedError.
func Refuse(format string, args ...any) error { return RefuseField("", format, args...) }

// RefuseField returns a RefusedError for one attribute.
func RefuseField(field, format string, args ...any) error {
	return &RefusedError{Field: field, Reason: fmt.Sprintf(format, args...)}
}

// NameRefused adds a gang's name to a RefusedError. It returns other errors unchanged.
func NameRefused(name string, err error) error {
	var refused *RefusedError
	if !errors.As(err, &refused) {
		return err
	}
	named := *refused
	named.Gang = name
	return &named
}

// RefusalCode classifies the scheduler's refusal of a gang.
type RefusalCode string

// Refuse returns a *RefusedError with this code for an attribute of a gang.
func (c RefusalCode) Refuse(field, format string, args ...any) error {
	return &RefusedError{Code: c, Field: field, Reason: fmt.Sprintf(format, args...)}
}

// The refusal codes.
const (
	UnknownTier  RefusalCode = "unknown_tier"
	UnknownLevel RefusalCode = "unknown_level"
	// Unschedulable means that the gang would not fit even a healthy, idle cluster.
	Unschedulable RefusalCode = "unschedulable"
	// OverQuota means that the gang exceeds its tenant's max_gpus at every size.
	OverQuota      RefusalCode = "over_quota"
	TooManyTenants RefusalCode = "too_many_tenants"
)

// UnknownTemplate means that the gang's template is not registered, or was stopped.
const UnknownTemplate RefusalCode = "unknown_template"

// RefusalForbiddenOverride means that the template does not allow one of the gang's overrides.
const RefusalForbiddenOverride RefusalCode = "forbidden_override"

// SizeRefusal says why a gang can never run with a number of GPUs.
type SizeRefusal struct {
	GPUs int
	// ByTemplate is true if the cluster has the GPUs, but the template cannot use them in one gang.
	ByTemplate bool
	Reason     *RefusedError
}

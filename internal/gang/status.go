package gang

import (
	"errors"
	"fmt"
)

// Code says in one word why a gang waits.
type Code string

// The codes. Where several apply, a gang is given the first.
const (
	// CodeNotReconciled: gangd has just taken over, and decides nothing yet.
	CodeNotReconciled Code = "starting"
	CodeHeld          Code = "held"
	// CodeUploading: its nodes are still uploading the checkpoint that it resumes from.
	CodeUploading     Code = "uploading"
	CodeVictims       Code = "waiting_for_victims"
	CodeQuota         Code = "quota"
	CodeBackoff       Code = "backoff"
	CodeReservedOther Code = "reserved_for_other"
	// CodeMaintenance: where there is room, it would run into a window.
	CodeMaintenance Code = "maintenance"
	CodeFairShare   Code = "fair_share"
	CodeCapacity    Code = "capacity"
	CodeGPUModel    Code = "gpu_model"
	CodeTopology    Code = "topology"
	CodeFragmented  Code = "fragmented"
	// CodeConstraint: too few usable nodes meet the gang's restrictions, such as its template's constraints.
	CodeConstraint Code = "constraint"
)

// Progress is what the ranks of a running gang last said.
type Progress struct {
	Stage string `json:"stage,omitempty"`
	// Step of Steps done, by the slowest rank.
	Step       int     `json:"step"`
	Steps      int     `json:"steps"`
	StepMillis float64 `json:"step_ms,omitempty"`
}

// MemberStatus is a member with what is known of its lane.
type MemberStatus struct {
	Member     int       `json:"member"`
	Node       string    `json:"node"`
	NodeName   string    `json:"node_name"`
	GPUs       []int     `json:"gpus"`
	UUIDs      []string  `json:"uuids,omitempty"`
	Lane       LaneID    `json:"lane,omitempty"`
	LaneState  LaneState `json:"lane_state,omitempty"`
	Job        string    `json:"job,omitempty"`
	Allocation string    `json:"allocation,omitempty"`
	// Done is set if the member has succeeded and the gang is still running.
	Done bool `json:"done,omitempty"`
	// Ports maps the labels of the gang's ports to HOST:PORT, while the member runs.
	Ports map[string]string `json:"ports,omitempty"`
	// Telemetry is nil without a current sample.
	Telemetry *Telemetry `json:"telemetry,omitempty"`
}

// Status is a gang's record and specification, with what only the leader knows, such as its progress and why it
// waits. The API serves a filtered view of it. The archive stores the last Status of each gang as JSON.
type Status struct {
	Record
	Spec *Spec `json:"spec,omitempty"`
	// Code and Reason say why the gang waits. They are empty if it does not.
	Code   Code   `json:"code,omitempty"`
	Reason string `json:"reason,omitempty"`
	// Wait is the structured form of Code and Reason. Set all three with SetWait.
	Wait *WaitReason `json:"wait,omitempty"`
	// AwaitsUpload is true while a node reports that it is uploading files of the gang. It is never stored.
	AwaitsUpload bool `json:"-"`
	// Position is the gang's place in the queue, from 1, or 0 if it is not pending.
	Position int            `json:"position,omitempty"`
	Progress *Progress      `json:"progress,omitempty"`
	Lanes    []MemberStatus `json:"lanes,omitempty"`
	// Telemetry is nil without a current sample. IdleMillis is 0 below MinIdleTimeout, and IdleWarning
	// is set from half of an idle timeout.
	Telemetry   *Telemetry `json:"telemetry,omitempty"`
	IdleMillis  int64      `json:"idle_ms,omitempty"`
	IdleWarning string     `json:"idle_warning,omitempty"`
	// Dependencies has an entry for each of Spec.After while the gang is blocked.
	Dependencies []DependencyStatus `json:"dependencies,omitempty"`
	// AvoidNames are the names of the nodes of Avoid, in the same order.
	AvoidNames []string `json:"avoid_names,omitempty"`
	// Elements are the matching elements of its array, in a list with Selection.GroupArrays.
	Elements []ElementState `json:"-"`
	// Owner is set in the rows of a list, which have no Spec.
	Owner Owner `json:"-"`
}

// SetWait records why the gang is pending.
func (s *Status) SetWait(r *WaitReason) {
	s.Wait = r
	s.Code = r.Code
	s.Reason = r.String()
}

// ErrNotFound is wrapped if no gang has the requested ID.
var ErrNotFound = errors.New("no such gang")

// ErrNotLeading is wrapped if this agent cannot serve a request because it is not the leader.
var ErrNotLeading = errors.New("this agent is not the leader")

// ErrOutcomeUnknown is wrapped if this agent lost the leadership during a request. The request may have taken effect,
// so it is not safe to repeat.
var ErrOutcomeUnknown = errors.New("the request may have taken effect; check before retrying")

// ErrOverloaded is wrapped if a request would exceed a limit on queued work or stored objects.
var ErrOverloaded = errors.New("overloaded, retry later")

// ErrNotNow is wrapped if a temporary condition kept a request from being processed. The caller should retry shortly.
var ErrNotNow = errors.New("temporarily unavailable")

// ErrStoreUnavailable is wrapped if the blob store is known to be unresponsive or down.
var ErrStoreUnavailable = errors.New("the blob store is unavailable")

// RefusedError rejects a request that is well-formed, but cannot be satisfied.
type RefusedError struct {
	// Code is set if the scheduler refused the gang.
	Code RefusalCode
	// Gang is the name of the rejected gang in a submission, and Field its rejected attribute. Each is empty if the
	// error is not specific to one.
	Gang, Field string
	Reason      string
	// Formatted, if set, replaces the whole message. It adds the position in the gang file.
	Shown string
}

func (e *RefusedError) Error() string {
	if e.Shown != "" {
		return e.Shown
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

// ErrTerminal is wrapped if a gang has ended, and can no longer be changed.
var ErrTerminal = errors.New("gang has finished")

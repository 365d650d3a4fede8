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

// Status is a gang as its user sees it.
type Status struct {
	Record
	Spec *Spec `json:"spec,omitempty"`
	// Code and Reason say why it waits; empty unless it does.
	Code   Code   `json:"code,omitempty"`
	Reason string `json:"reason,omitempty"`
	// Wait is the structured form of Code and Reason. Set all three with SetWait.
	Wait *WaitReason `json:"wait,omitempty"`
	// AwaitsUpload is true while a node reports that it is uploading files of the gang. It is never stored.
	AwaitsUpload bool `json:"-"`
	// Position is its place in the queue, from 1; 0 when it does not wait.
	Position int            `json:"position,omitempty"`
	Progress *Progress      `json:"progress,omitempty"`
	Lanes    []MemberStatus `json:"lanes,omitempty"`
	// Telemetry is nil without a current sample. IdleMillis is 0 below MinIdleTimeout, and IdleWarning
	// is set from half of an idle timeout.
	Telemetry   *Telemetry `json:"telemetry,omitempty"`
	IdleMillis  int64      `json:"idle_ms,omitempty"`
	IdleWarning string     `json:"idle_warning,omitempty"`
	// Dependencies follow Spec.After while the gang is blocked.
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

// ErrNotFound is wrapped where no gang has the ID that was asked for.
var ErrNotFound = errors.New("no such gang")

// ErrNotLeading is wrapped where this agent cannot answer because another one
// leads, or none does.
var ErrNotLeading = errors.New("this agent is not the leader")

// ErrOutcomeUnknown is wrapped where a request was under way when this agent
// stopped leading: it may have been done, so that to repeat it is not safe.
var ErrOutcomeUnknown = errors.New("the request may have taken effect; check before retrying")

// ErrOverloaded is wrapped where a limit is reached, of what waits or of what
// is kept: the caller asks for more than can be taken now.
var ErrOverloaded = errors.New("overloaded, retry later")

// ErrNotNow is wrapped where a request was not looked at, for a reason that
// passes: the caller should try again in a moment.
var ErrNotNow = errors.New("temporarily unavailable")

// ErrStoreUnavailable is wrapped if the blob store is known to be unresponsive or down.
var ErrStoreUnavailable = errors.New("the blob store is unavailable")

// RefusedError is the answer to a request that was understood and is not
// granted.
type RefusedError struct {
	// Code is set if the scheduler refused the gang.
	Code RefusalCode
	// Gang is the name of the one of a submission that is at fault, and Field the
	// attribute of it; they are empty where it is no one's.
	Gang, Field string
	Reason      string
	// Shown is the whole as people read it, where that is more than the reason
	// with the names before it: with its place in the file.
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

// Refuse makes a RefusedError.
func Refuse(format string, args ...any) error { return RefuseField("", format, args...) }

// RefuseField makes a RefusedError for what an attribute asks for.
func RefuseField(field, format string, args ...any) error {
	return &RefusedError{Field: field, Reason: fmt.Sprintf(format, args...)}
}

// NameRefused says of which gang an error is the refusal, if it is one.
func NameRefused(name string, err error) error {
	var refused *RefusedError
	if !errors.As(err, &refused) {
		return err
	}
	named := *refused
	named.Gang = name
	return &named
}

// ErrTerminal is wrapped where a gang has ended, and can no longer be changed.
var ErrTerminal = errors.New("gang has finished")

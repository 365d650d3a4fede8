package ganginfo

import (
	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// Status is a gang's record and specification, with what only the leader knows, such as its progress and why it
// waits. The API serves a filtered view of it. The archive stores the last Status of each gang as JSON.
type Status struct {
	gang.Record
	Spec *gang.Spec `json:"spec,omitempty"`
	// Code and Reason say why the gang waits. They are empty if it does not.
	Code   client.WaitCode `json:"code,omitempty"`
	Reason string          `json:"reason,omitempty"`
	// Wait is the structured form of Code and Reason. Set all three with SetWait.
	Wait *WaitReason `json:"wait,omitempty"`
	// AwaitsUpload is true while a node reports that it is uploading files of the gang. It is never stored.
	AwaitsUpload bool `json:"-"`
	// Position is the gang's place in the queue, from 1, or 0 if it is not pending.
	Position int                   `json:"position,omitempty"`
	Progress *client.Progress      `json:"progress,omitempty"`
	Lanes    []client.MemberStatus `json:"lanes,omitempty"`
	// Telemetry is nil without a current sample. IdleMillis is how long the gang's GPUs have been idle, or 0 if that
	// is less than gang.MinIdleTimeout. IdleWarning is set once half of the gang's idle timeout has passed.
	Telemetry   *client.Telemetry `json:"telemetry,omitempty"`
	IdleMillis  int64             `json:"idle_ms,omitempty"`
	IdleWarning string            `json:"idle_warning,omitempty"`
	// Dependencies has an entry for each of Spec.After while the gang is blocked.
	Dependencies []client.DependencyStatus `json:"dependencies,omitempty"`
	// AvoidNames are the names of the nodes of Avoid, in the same order.
	AvoidNames []string `json:"avoid_names,omitempty"`
	// Elements are the matching elements of the gang's array. They are set only in a list with Selection.GroupArrays.
	Elements []ElementState `json:"-"`
	// Owner and Description are set in the rows of a list, which have no Spec.
	Owner       gang.Owner       `json:"-"`
	Description gang.Description `json:"-"`
}

// SetWait records why the gang is pending.
func (s *Status) SetWait(r *WaitReason) {
	s.Wait = r
	s.Code = r.Code
	s.Reason = r.String()
}

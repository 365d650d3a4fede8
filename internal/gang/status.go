package gang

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

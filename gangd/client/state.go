package client

// State is a gang's lifecycle state.
type State string

// Gang states.
const (
	Queued     State = "queued"     // waiting to be placed
	Reserved   State = "reserved"   // waiting, with a reservation
	Launching  State = "launching"  // placed; members are starting
	Running    State = "running"    // all members have started
	Finishing  State = "finishing"  // its work is done; its files are being stored
	Preempting State = "preempting" // stopping in order to be requeued
	Recovering State = "recovering" // a member failed; the others are stopping
	Stopping   State = "stopping"   // stopping permanently; see Gang.Target
	Succeeded  State = "succeeded"
	Failed     State = "failed"
	Cancelled  State = "cancelled"
)

// Terminal reports whether the state is final.
func (s State) Terminal() bool { return s == Succeeded || s == Failed || s == Cancelled }

// Placed reports whether a gang in this state has an attempt that was placed on GPUs and has not ended.
func (s State) Placed() bool {
	switch s {
	case Launching, Running, Finishing, Preempting, Recovering, Stopping:
		return true
	}
	return false
}

// WaitReason explains why a gang is pending. For a tenant token, it omits the
// gangs of other tenants.
type WaitReason struct {
	Code             WaitCode `json:"code" jsonschema:"Wait code"`
	Detail           string   `json:"detail" jsonschema:"Human-readable cause"`
	BlockedBy        string   `json:"blocked_by,omitempty" jsonschema:"Gang ahead in the queue that an immediate start would delay; hidden from other tenants"`
	Victims          []string `json:"victims,omitempty" jsonschema:"Gangs being preempted for this one; hidden from other tenants"`
	Model            string   `json:"model,omitempty" jsonschema:"With warm_lane: the model that is already loaded"`
	SavesMillis      int64    `json:"saves_ms,omitempty" jsonschema:"With warm_lane: the load time that waiting avoids"`
	StartsInMillis   int64    `json:"starts_in_ms,omitempty" jsonschema:"Time until the expected start"`
	PreemptsInMillis int64    `json:"preempts_in_ms,omitempty" jsonschema:"Time until preemption may allow an earlier start"`
	Blocker          Blocker  `json:"blocker,omitzero" jsonschema:"Running gang that it waits for longest, if known"`
}

// Blocker is a running gang whose GPUs a pending gang needs and cannot take.
type Blocker struct {
	ID           string `json:"id,omitempty" jsonschema:"Gang ID; hidden from other tenants"`
	Protection   string `json:"protection" jsonschema:"Rule that prevents its preemption, such as not_preemptible, tier, guarantee, no_checkpoint or min_run"`
	Detail       string `json:"detail" jsonschema:"Human-readable protection"`
	ForMillis    int64  `json:"for_ms,omitempty" jsonschema:"Time until the protection expires; absent if time alone does not end it"`
	EndsInMillis int64  `json:"ends_in_ms,omitempty" jsonschema:"Time until its expected end"`
}

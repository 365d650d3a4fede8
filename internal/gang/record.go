package gang

import (
	"errors"
	"fmt"
)

// Member is the part of a gang on one node.
type Member struct {
	// Node is Nomad's node ID.
	Node string `json:"node"`
	// GPUs are indexes on the node, in rank order.
	GPUs []int  `json:"gpus"`
	Lane LaneID `json:"lane,omitempty"`
}

// Placement lists the members in rank order. Member 0 has rank 0.
type Placement []Member

// GPUs returns the number of GPUs of all members.
func (p Placement) GPUs() int {
	n := 0
	for _, m := range p {
		n += len(m.GPUs)
	}
	return n
}

// Times holds the timestamps of the current attempt, in Unix milliseconds. A phase that the attempt has not reached
// is 0. `gangd status -verbose ID` shows them as the phases of the start.
type Times struct {
	// Queued is when the gang was requeued or released, or when its backoff after a failure ends. It is 0 in a first attempt that
	// has waited since the gang was accepted.
	Queued     int64 `json:"queued,omitempty"`
	Decided    int64 `json:"decided,omitempty"`
	Dispatched int64 `json:"dispatched,omitempty"`
	Allocated  int64 `json:"allocated,omitempty"`
	Admitted   int64 `json:"admitted,omitempty"`
	Ready      int64 `json:"ready,omitempty"`
	Started    int64 `json:"started,omitempty"`
	// Stepped is when a rank reported its first step.
	Stepped int64 `json:"stepped,omitempty"`
	Ended   int64 `json:"ended,omitempty"`
	// Resumed is when the attempt's last pause ended. PausedMillis is the total duration of its pauses.
	Resumed      int64 `json:"resumed,omitempty"`
	PausedMillis int64 `json:"paused_ms,omitempty"`
	// Restoring is set from the start of a runner that resumes a checkpoint until its first step, which is at Restored.
	Restoring bool  `json:"restoring,omitempty"`
	Restored  int64 `json:"restored,omitempty"`
	// ReleasedGPUs counts the GPUs of the members that have left while the others still ran. The first left at Released.
	ReleasedGPUs int   `json:"released_gpus,omitempty"`
	Released     int64 `json:"released,omitempty"`
}

// Record is the mutable state of a gang, stored in Consul under gangs/<id>. The specification is stored separately.
// Copies of a record share its slices, so methods replace a slice instead of changing it.
type Record struct {
	Version int   `json:"v"`
	ID      ID    `json:"id"`
	State   State `json:"state"`
	// Seq orders gangs by acceptance, and is unique. It does not change when the gang is requeued.
	Seq uint64 `json:"seq"`
	// Order replaces Seq as the gang's place among the gangs of its tenant and tier, if a user has reordered it.
	// Otherwise it is 0.
	Order uint64 `json:"order,omitempty"`
	// Held is set while a user or an operator keeps the gang from starting.
	Held bool `json:"held,omitempty"`
	// LostWriters are lost lanes that delay the gang's restart.
	LostWriters []LostWriter `json:"unfenced,omitempty"`
	// OperatorHold is set with Held if only an operator may release the gang.
	OperatorHold bool   `json:"operator_hold,omitempty"`
	Tenant       string `json:"tenant"`
	Tier         string `json:"tier"`
	Template     string `json:"tmpl"`
	GPUs         int    `json:"gpus"`
	PerNode      int    `json:"per_node"`
	// Accepted is when the gang was accepted, in Unix milliseconds.
	Accepted int64 `json:"accepted"`
	// Attempt is the number of the current attempt. It is 0 until the gang is first placed.
	Attempt int `json:"attempt,omitempty"`
	// Fence is the leader's term that placed the current attempt.
	Fence   Fence     `json:"fence,omitzero"`
	Members Placement `json:"members,omitempty"`
	// Avoid names nodes on which a recent attempt failed. Avoidance has the details.
	Avoid     []string    `json:"avoid,omitempty"`
	Avoidance []Avoidance `json:"avoidance,omitempty"`
	// BackoffUntil is when a queued gang may be scheduled again, in Unix milliseconds. It is 0 without a backoff.
	BackoffUntil int64 `json:"rest_until_ms,omitempty"`
	// Failures counts the consecutive failures without progress. The specification's InfraRetries limits it.
	Failures int `json:"failures,omitempty"`
	// FailedAtStep is the step of the checkpoint that was newest at the latest failure.
	FailedAtStep int `json:"failed_at_step,omitempty"`
	// RunMillis is the run time of all ended attempts.
	RunMillis int64 `json:"run_ms,omitempty"`
	// GPUMillis is the GPU time that has been charged to the tenant for all of the gang's lanes.
	GPUMillis int64 `json:"gpu_ms,omitempty"`
	// Utilization is the GPU utilization during the part of GPUMillis for which there are samples.
	Utilization Utilization `json:"utilization,omitzero"`
	// FixedSize is set if the runner can resume only at the size at which it saved.
	FixedSize bool `json:"rigid,omitempty"`
	// Guaranteed is set if the current attempt started under a tier's min_share or within a guarantee.
	Guaranteed bool `json:"owed,omitempty"`
	// Why is the human-readable cause of the current state. It is empty in an undisturbed run. The reason for which
	// an attempt ended stays until the gang ends.
	Why   string `json:"why,omitempty"`
	Times Times  `json:"times,omitzero"`
	// Saved are the committed checkpoints, newest first. Adding a checkpoint does not by itself write the record to
	// Consul. The checkpoint is written with the record's next change, at the latest when the attempt stops.
	Saved []Saved `json:"saved,omitempty"`
	// Local are the saves that nodes have yet to upload, the newest first. All are newer than Saved.
	Local []LocalSave `json:"local,omitempty"`
	// Home holds the IDs of the nodes on which the gang last had its checkpoint directories, indexed by member.
	Home []string `json:"home,omitempty"`
	// SaveSeconds is the measured time from an order to stop until the attempt can end.
	SaveSeconds int `json:"save_s,omitempty"`
	// WriteMillis is how long a program with protocol "none" took to save after a request. UploadSeconds is how long
	// its last upload took.
	WriteMillis   int64 `json:"write_ms,omitempty"`
	UploadSeconds int   `json:"upload_s,omitempty"`
	// Rejected are checkpoints whose files are intact, but from which an attempt refused to resume. They stay in the
	// blob store.
	Rejected []Rejection `json:"rejected,omitempty"`
	// Unlisted is the number of an attempt that may have committed checkpoints which are missing from Saved, or 0.
	// The leader finds such checkpoints by listing the blob store.
	Unlisted int `json:"unlisted,omitempty"`
	// HasCheckpointData is set if the blob store may hold checkpoint data of the gang, other than Final.
	HasCheckpointData bool `json:"saves,omitempty"`
	// RetainedUntil is when the checkpoints of an ended gang expire, in Unix milliseconds, or 0 if they are
	// kept as long as the gang.
	RetainedUntil int64 `json:"retained_until_ms,omitempty"`
	// FinalMembers lists the members that have stored their part of the attempt's final checkpoint. Final replaces
	// the list when the result is published.
	FinalMembers []int            `json:"final_members,omitempty"`
	Final        *FinalCheckpoint `json:"final_checkpoint,omitempty"`
	// CheckpointError says why the latest save or restore failed. A successful save clears it.
	CheckpointError string `json:"checkpoint_error,omitempty"`
	// CheckpointWarning says why a resume may be incomplete although saves succeed.
	CheckpointWarning string `json:"checkpoint_warning,omitempty"`
	// PreemptionWarning reports the first preemption that destroyed much work, with the remedies. It never changes.
	PreemptionWarning string `json:"preemption_warning,omitempty"`
	// RootVersion is nonzero if no tenant's code can have written the gang's checkpoints, because only templates
	// without a user wrote them. Such templates run no tenant's code. The value is the version of the gang's template
	// for which the leader has verified this.
	RootVersion uint64 `json:"root_version,omitempty"`
	// FatalSignals has bit N set if the checkpoint signal with the number N has killed a rank. Such a signal is not sent again.
	FatalSignals uint64 `json:"fatal_signals,omitempty"`
	// Attempts are the most recent attempts that have ended, oldest first.
	Attempts []Attempt `json:"attempts,omitempty"`
	// Artifact and Thumbnail are the result, once it is durable.
	Artifact  *Artifact `json:"artifact,omitempty"`
	Thumbnail *Artifact `json:"thumbnail,omitempty"`
	// Outputs are the members' output directories, sorted by member.
	Outputs []Output `json:"outputs,omitempty"`
	// MoreOutput is set if the output has files that Outputs does not list. They come from earlier attempts or
	// further members, and are found by listing the blob store.
	MoreOutput bool `json:"more_output,omitempty"`
	// Exited lists the members of the attempt whose program has succeeded. Only gangs with protocol "none" use it.
	// Uploading lists the exited members whose nodes are uploading files. Both are cleared when the attempt's outcome
	// is final.
	Exited    []int `json:"exited,omitempty"`
	Uploading []int `json:"uploading,omitempty"`
	// SeenRunning is a recent time at which the gang was running and not paused, in Unix milliseconds. It is set only
	// for a gang that can be paused.
	SeenRunning int64 `json:"seen_running,omitempty"`
	// OutputWarning says why the output may be incomplete or wrong, whichever member wrote it.
	OutputWarning string `json:"output_warning,omitempty"`
	// Notices say which parts of the request the runner did not use.
	Notices []Notice `json:"notices,omitempty"`
	// Partial is the output of attempts that did not succeed, the newest first.
	Partial []PartialMember `json:"partial,omitempty"`
	// Array is nil unless the gang is an element of an array.
	Array *ArrayElement `json:"array,omitempty"`
	// Blocked means that the gang is queued, but a dependency or its array's limit keeps it from being scheduled.
	Blocked bool `json:"blocked,omitempty"`
	// Unblocked is when the gang stopped being blocked before its first attempt, in Unix milliseconds.
	Unblocked int64 `json:"unblocked_ms,omitempty"`
	// PendingStop is a user's request to stop after a last save. It is kept until the gang is requeued or ends, or
	// the request is withdrawn.
	PendingStop PendingStop `json:"pending_stop,omitzero"`
	// StopError says why the latest PendingStop did not get its last save. The next attempt clears it.
	StopError string `json:"stop_error,omitempty"`
	// Target is the terminal state that follows Stopping, once the gang's processes are gone.
	Target State `json:"target,omitempty"`
	// Unannounced means that the webhook events for the gang's end are not yet durable. It is set together with the
	// terminal state, if the tenant subscribes to those events. In an array, it is set only on the element that ends
	// last.
	Unannounced bool `json:"unannounced,omitempty"`
	// Redacted is set once the gang's video and logs have been deleted.
	Redacted bool `json:"redacted,omitempty"`
}

// Size returns the number of GPUs that the gang holds or, if it is not placed, that it requests. The two can differ
// for an elastic gang.
func (r *Record) Size() int {
	if len(r.Members) > 0 {
		return r.Members.GPUs()
	}
	return r.GPUs
}

// RecordKey returns the Consul key of a gang's record. Like all keys here, it is relative to gangd's prefix.
func RecordKey(id ID) string { return "gangs/" + string(id) }

// DecodeRecord reads a gang's record, and upgrades it if an earlier release wrote it. It fails as Decode does.
func DecodeRecord(key string, value []byte) (*Record, error) {
	r := new(Record)
	err := decode(key, value, r)
	r.Upgrade()
	return r, err
}

// checkIntegrity returns an error if the record is stored under another gang's key, or has values that no valid record has.
func (r *Record) checkIntegrity(key string) error {
	switch {
	case RecordKey(r.ID) != key:
		return fmt.Errorf("record belongs to gang %q", r.ID)
	case !transitions.has(r.State):
		return fmt.Errorf("invalid gang state %q", r.State)
	case r.Blocked && r.State != Queued:
		return fmt.Errorf("gang is %s but blocked", r.State)
	case r.Array != nil && (r.Array.ID.Element(r.Array.Index) != r.ID || r.Array.Size < 1):
		return fmt.Errorf("gang is not an element of array %q", r.Array.ID)
	case r.GPUs < 1 || r.GPUs > MaxGPUs:
		return fmt.Errorf("invalid gang size: %d GPUs", r.GPUs)
	case r.PerNode < 0 || r.PerNode > MaxGPUs:
		return fmt.Errorf("invalid member size: %d GPUs", r.PerNode)
	case r.PerNode > 0 && r.GPUs > r.PerNode && r.GPUs%r.PerNode != 0:
		return fmt.Errorf("%d GPUs cannot be divided into members of %d", r.GPUs, r.PerNode)
	case (r.State == Launching || r.State == Running) && len(r.Members) == 0:
		return fmt.Errorf("gang is %s but has no members", r.State)
	}
	for i, m := range r.Members {
		if err := checkGPUIndexes(m.GPUs); err != nil {
			return fmt.Errorf("member %d: %w", i, err)
		}
	}
	return nil
}

// maxGPUIndex is the highest GPU index that a cluster.Mask can hold.
const maxGPUIndex = 63

func checkGPUIndexes(gpus []int) error {
	if len(gpus) == 0 {
		return errors.New("no GPUs listed")
	}
	for _, i := range gpus {
		if i < 0 || i > maxGPUIndex {
			return fmt.Errorf("invalid GPU index %d", i)
		}
	}
	return nil
}

// Name returns the name in the gang's specification.
func (r *Record) Name() string {
	if r.Array != nil {
		return r.Array.ID.Name()
	}
	return r.ID.Name()
}

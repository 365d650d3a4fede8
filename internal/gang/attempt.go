package gang

import (
	"slices"
	"time"
)

// Limits on the attempt history in a record. They keep the largest record well below MaxBatchBytes.
const (
	// MaxAttempts limits Record.Attempts. The oldest attempt is dropped first.
	MaxAttempts = 8
	// MaxAttemptMembers limits Attempt.Members.
	MaxAttemptMembers = 16
)

// Attempt is the stored summary of an attempt that has ended: its outcome, and the allocations in which its members
// ran. Times are in Unix milliseconds.
type Attempt struct {
	// N is the attempt's number, from 1.
	N int `json:"n"`
	// Queued is the attempt's Times.Queued. Releases up to 0.5 did not store it.
	Queued  int64 `json:"queued,omitempty"`
	Decided int64 `json:"decided"`
	// Started is when all members had been ordered to run, or 0 if that never happened.
	Started int64 `json:"started,omitempty"`
	// Restored is when a runner that resumed a checkpoint completed its first step, or Ended if it completed none.
	Restored int64 `json:"restored,omitempty"`
	// Ended is when the attempt was ordered to stop. Its processes may have exited a little later.
	Ended int64 `json:"ended"`
	// Why is the reason for which the attempt ended. It is empty if all members succeeded.
	Why string `json:"why,omitempty"`
	// Failure is the kind of failure that ended the attempt. Party is what the failure is attributed to.
	Failure string `json:"failure,omitempty"`
	Party   Party  `json:"party,omitempty"`
	// ExitCode is the status of the first rank that failed, as a shell reports it. It is 0 if no exit ended the attempt.
	ExitCode int `json:"exit_code,omitempty"`
	// Noticed is true if the cloud had announced that it would reclaim a spot node, and that explains the failure.
	Noticed bool `json:"noticed,omitempty"`
	// WrongFrom is the first step that computed wrong results. It is 0 if no wrong results are known.
	WrongFrom int `json:"wrong_from,omitempty"`
	// Cause is set if gangd itself stopped the attempt: preempted, moved, resized, drained, reserved, spot or slow. For is the
	// gang that preempted it.
	Cause string `json:"cause,omitempty"`
	For   ID     `json:"for,omitempty"`
	// Mode says how gangd stopped the attempt: "graceful" if it saved its work first, and otherwise "hard".
	Mode string `json:"mode,omitempty"`
	// SavedStep is the step from which the next attempt resumes, or 0 if it starts over.
	SavedStep int `json:"saved_step,omitempty"`
	// SavedOf is the total number of steps. It is 0 if the program reports no steps. In that case, SavedStep counts
	// the program's saves.
	SavedOf int `json:"saved_of,omitempty"`
	// LostGPUMillis is the GPU time whose work was lost. It runs from the last saved step, or else from the
	// placement, to the end of the attempt.
	LostGPUMillis int64 `json:"lost_gpu_ms,omitempty"`
	// Members has up to MaxAttemptMembers members. The member that ended the attempt comes first, and the others
	// follow in rank order.
	Members []AttemptMember `json:"members,omitempty"`
	// OmittedMembers counts the members beyond MaxAttemptMembers.
	OmittedMembers int `json:"omitted_members,omitempty"`
}

// AttemptMember is where one member of an attempt ran.
type AttemptMember struct {
	Member int `json:"member"`
	// Node is Nomad's node ID. NodeName is stored too, because the node may later leave the cluster.
	Node     string `json:"node"`
	NodeName string `json:"node_name,omitempty"`
	// Allocation is empty if Nomad had not created one yet.
	Allocation string `json:"allocation,omitempty"`
}

// AddAttempt records an attempt that has ended, and replaces any earlier entry with the same number. It allocates a
// new slice, because copies of the record share the old one.
func (r *Record) AddAttempt(a Attempt) {
	a.OmittedMembers += max(0, len(a.Members)-MaxAttemptMembers)
	a.Members = a.Members[:min(len(a.Members), MaxAttemptMembers)]
	kept := slices.DeleteFunc(slices.Clone(r.Attempts), func(b Attempt) bool { return b.N == a.N })
	kept = append(kept, a)
	dropped := max(0, len(kept)-MaxAttempts)
	r.Attempts = kept[dropped:]
}

// EndedAttempt returns the summary of the current attempt, or nil if that attempt has not ended.
func (r *Record) EndedAttempt() *Attempt {
	if last := len(r.Attempts) - 1; last >= 0 && r.Attempts[last].N == r.Attempt {
		return &r.Attempts[last]
	}
	return nil
}

// Allocation returns the ID of a member's allocation, or "" if the summary does not have it.
func (a *Attempt) Allocation(member int) string {
	if a == nil {
		return ""
	}
	for _, m := range a.Members {
		if m.Member == member {
			return m.Allocation
		}
	}
	return ""
}

// LongestLostRun returns the longest run time that a single preemption has discarded. It considers only the attempts that came
// after the one that saved the newest checkpoint.
func (r *Record) LongestLostRun() (longest time.Duration) {
	for _, a := range r.Attempts {
		if a.preemptedWhileRunning() && !r.savedSince(a) {
			longest = max(longest, time.Duration(a.Ended-a.Started)*time.Millisecond)
		}
	}
	return longest
}

// preemptedWhileRunning reports whether another gang preempted the attempt after it had started.
func (a *Attempt) preemptedWhileRunning() bool { return a.For != "" && a.Started != 0 }

// savedSince reports whether the newest checkpoint comes from attempt a or a later one.
func (r *Record) savedSince(a Attempt) bool {
	return r.NewestCheckpoint() != nil && r.NewestCheckpoint().Attempt >= a.N
}

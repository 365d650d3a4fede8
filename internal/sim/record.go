package sim

import (
	"encoding/json"
	"math"
	"strconv"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// Record is one entry in a simulation's output.
type Record struct {
	At time.Duration
	// Gang is empty for the summary.
	Gang gang.ID
	Fact Fact
}

// Fact is the payload of a record: one of the types below, or a *Summary.
type Fact interface {
	// Event returns the name of the record type, as in the JSON output.
	Event() string
}

// Seconds is a duration that is encoded as a number of seconds, to the microsecond.
type Seconds time.Duration

// MarshalJSON encodes the rounded value without trailing zeros.
func (s Seconds) MarshalJSON() ([]byte, error) {
	micros := time.Duration(s).Round(time.Microsecond).Microseconds()
	return strconv.AppendFloat(nil, float64(micros)/1e6, 'f', -1, 64), nil
}

// Amount is a computed number that is encoded with at most six decimals.
type Amount float64

// MarshalJSON encodes the rounded value without trailing zeros.
func (a Amount) MarshalJSON() ([]byte, error) {
	return strconv.AppendFloat(nil, math.Round(float64(a)*1e6)/1e6, 'f', -1, 64), nil
}

// Submitted records that a gang arrived.
type Submitted struct {
	Tenant string `json:"tenant"`
	Tier   string `json:"tier"`
	GPUs   int    `json:"gpus"`
}

// Rejected records that a gang can never run on this cluster, or would always exceed a limit.
type Rejected struct {
	Reason string `json:"reason"`
}

// Pending records that a gang's wait code has changed.
type Pending struct {
	Code   client.WaitCode `json:"code"`
	Reason string          `json:"reason"`
}

// Reserved records a gang's new or changed reservation. If the start moved to a later time, MovedBy names the cause.
type Reserved struct {
	Start   Seconds `json:"start"`
	MovedBy string  `json:"moved_by,omitempty"`
}

// Started records that an attempt got its GPUs. Loading and restoring follow.
type Started struct {
	Attempt int     `json:"attempt"`
	GPUs    int     `json:"gpus"`
	Members Members `json:"members"`
	// Warm counts the members whose weights were in memory.
	Warm        int     `json:"warm"`
	ResumedFrom Seconds `json:"resumed_from"`
	// Woken counts the members whose weights were parked in host RAM.
	Woken int `json:"woken,omitempty"`
	// Download is the time that the members take to fetch the checkpoint from the blob store.
	Download Seconds `json:"download,omitempty"`
}

// Members is a placement that is encoded with each member's index.
type Members gang.Placement

// MarshalJSON encodes the members as a list in rank order.
func (m Members) MarshalJSON() ([]byte, error) {
	type member struct {
		Member int    `json:"member"`
		Node   string `json:"node"`
		GPUs   []int  `json:"gpus"`
	}
	list := make([]member, len(m))
	for i, one := range m {
		list[i] = member{i, one.Node, one.GPUs}
	}
	return json.Marshal(list)
}

// Preempting records that an attempt was ordered to stop for another gang.
type Preempting struct {
	For  gang.ID        `json:"for"`
	Mode scheduler.Mode `json:"mode"`
}

// Moving records that an attempt was ordered to stop, to continue on other GPUs. For is empty in a move to faster GPUs.
type Moving Preempting

// CalledOff records that an attempt's stop was cancelled.
type CalledOff struct{}

// Checkpointed records that an on-demand checkpoint is complete on the nodes' disks.
type Checkpointed struct {
	Done Seconds `json:"done"`
}

// Resizing records that an attempt was ordered to stop, to continue with another number of GPUs.
type Resizing struct {
	From int `json:"from"`
	To   int `json:"to"`
}

// Stopped records that an attempt has ended and its GPUs are free.
type Stopped struct {
	Cause scheduler.Cause `json:"cause"`
	// Lost is the run time that must be repeated, in GPU-seconds.
	Lost Amount `json:"lost"`
}

// These are the causes of stops that the engine did not order.
const (
	CauseFinished     scheduler.Cause = "finished"
	CauseNodeLost     scheduler.Cause = "node_lost"
	CauseGPULost      scheduler.Cause = "gpu_lost"
	CauseMemberFailed scheduler.Cause = "member_failed"
	CauseMaxRun       scheduler.Cause = "max_run"
	CauseCancelled    scheduler.Cause = "cancelled"
)

// Finished records that a gang has reached a final state.
type Finished struct {
	Outcome Outcome `json:"outcome"`
}

// Outcome is how a gang ended.
type Outcome string

// These are the possible outcomes.
const (
	Succeeded Outcome = "succeeded"
	Failed    Outcome = "failed"
	Cancelled Outcome = "cancelled"
)

// Event implements Fact.
func (Submitted) Event() string    { return "submitted" }
func (Rejected) Event() string     { return "rejected" }
func (Pending) Event() string      { return "pending" }
func (Reserved) Event() string     { return "reserved" }
func (Started) Event() string      { return "started" }
func (Preempting) Event() string   { return "preempting" }
func (Moving) Event() string       { return "moving" }
func (CalledOff) Event() string    { return "called_off" }
func (Checkpointed) Event() string { return "checkpointed" }
func (Resizing) Event() string     { return "resizing" }
func (Stopped) Event() string      { return "stopped" }
func (Finished) Event() string     { return "finished" }
func (*Summary) Event() string     { return "summary" }

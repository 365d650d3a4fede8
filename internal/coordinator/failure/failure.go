// Package failure attributes each kind of failed attempt to one party, and defines the consequences for the gang.
//
// No verdict excludes a node for other gangs. That requires evidence from the node itself, or from unrelated gangs
// (see packages checks and health), so a bad job cannot remove healthy nodes.
package failure

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Kind is the observed kind of failure. It is stored in gang.Attempt.Failure.
type Kind string

// Failures of the gang.
const (
	RunnerFailed Kind = "runner_failed" // one member crashed, hung or reported a retryable error
	RanksStalled Kind = "ranks_stalled" // a hang or a lost peer, with no member to blame
	NotReady     Kind = "not_ready"     // a member ended or timed out before it ran
	Fatal        Kind = "fatal"         // a retry would fail in the same way
	GPUsIdle     Kind = "gpus_idle"     // the gang reached its idle timeout
	DiskExceeded Kind = "disk_exceeded" // the gang exceeded its ephemeral_disk, and filled the node's disk
)

// Failures of the template.
const (
	TemplateChanged     Kind = "template_changed"     // the requested version is gone
	TemplateUnavailable Kind = "template_unavailable" // the template is stopped, purged or invalid
	TemplateMismatch    Kind = "template_mismatch"    // the template rules out the chosen node
	TemplateBroken      Kind = "template_broken"      // nodes cannot start the template
)

// Failures of a node.
const (
	NodeLost     Kind = "node_lost"     // the node, keeper or allocation vanished under a member
	GPUFailed    Kind = "gpu_failed"    // the device plugin reported that a GPU has failed
	WrongResult  Kind = "wrong_result"  // a GPU computed wrong results
	NodeExcluded Kind = "node_excluded" // the node became unschedulable before the member started
	NodeUnfit    Kind = "node_unfit"    // the node lacks something that this gang needs
	NodeFull     Kind = "node_full"     // Nomad found no free capacity on the node
	PortTaken    Kind = "port_taken"    // a fixed port of this gang is already reserved on the node

	WeightsUnusable Kind = "weights_unusable"    // the node's copy of a pinned version was evicted or damaged
	GPUsNotFree     Kind = gang.ClassGPUsNotFree // something else uses the GPUs, or NVML does not respond
	GPUUnresponsive Kind = "gpu_unresponsive"    // the gang crashed or stalled while NVML timed out for a GPU
	NodeReclaimed   Kind = "node_reclaimed"      // the cloud or the autoscaler removed the node from its pool
	NodeShutdown    Kind = "node_shutdown"       // the gang crashed or was lost while the host was shutting down
	NodeUnreachable Kind = "node_unreachable"    // a probe found the node cut off from other nodes
	DiskFull        Kind = "disk_full"           // the gang failed while something else had filled the node's disk

	CheckpointUnreadable Kind = "checkpoint_unreadable" // the node found the checkpoint missing or corrupt
	CheckpointRejected   Kind = "checkpoint_rejected"   // the node was the first to reject an intact checkpoint
)

// Failures of a shared service.
const (
	NomadUnavailable  Kind = "nomad_unavailable"
	LeaderUnavailable Kind = "leader_unavailable" // a keeper gave up while it had no leader
	BlobUnavailable   Kind = "blob_unavailable"   // a download failed before the run
	MountHung         Kind = gang.ClassMountHung  // a network mount blocked the start of a rank
	ResultLost        Kind = "result_lost"        // the upload of the result was abandoned
)

// Failures of a lane that parks models. The coordinator keeps the next attempt from repeating them.
const (
	SwitchFailed Kind = "switch_failed"  // the lane failed, crashed or timed out while switching models
	ParkingOOM   Kind = "parking_oom"    // a rank was OOM-killed while the lane held other models
	LaneTooLarge Kind = "lane_too_large" // Nomad could not place a lane that had grown to park more models
)

// AfterRefusal is a failure of a lane between its runner's refusal of one run and the first step of its next run. The
// refusal is the likely cause, so the next gang is not blamed.
const AfterRefusal Kind = "after_refusal"

// LaneEnded is the failure of a warm lane whose runner ended before it received the run.
const LaneEnded Kind = "lane_ended"

// Response is what happens to the gang.
type Response int

const (
	// Retry requeues the gang and spends one of its infra_retries.
	Retry Response = iota
	// Requeue makes the gang schedulable again immediately.
	Requeue
	// BackOff requeues the gang after a delay that grows with consecutive failures of this kind.
	BackOff
	// HoldTemplate requeues the gang, and holds all gangs of the template until the template is usable.
	HoldTemplate
	// Fail ends the gang.
	Fail
)

// Verdict is the classification of a failure.
type Verdict struct {
	Party    gang.Party
	Response Response
	// AvoidNode makes this gang, and no other, prefer other nodes.
	AvoidNode bool
	// Suspicion determines how strongly the gang avoids the node if the failure repeats there.
	Suspicion gang.Suspicion
	// Pause is the minimum time before the next attempt.
	Pause time.Duration
}

// NomadPause is the backoff that limits the calls to Nomad's servers while they are failing.
const NomadPause = 10 * time.Second

// verdicts classifies each kind of failure. NodeLost, GPUFailed and ResultLost spend a retry although the gang is not
// the blamed party. A program can cause these failures, and must not be allowed to do so on one node after another
// without limit.
var verdicts = map[Kind]Verdict{
	RunnerFailed: {Party: gang.PartyGang, Response: Retry, AvoidNode: true, Suspicion: gang.Blamed},
	RanksStalled: {Party: gang.PartyGang, Response: Retry},
	NotReady:     {Party: gang.PartyGang, Response: Retry, AvoidNode: true, Suspicion: gang.Blamed},
	Fatal:        {Party: gang.PartyGang, Response: Fail},
	GPUsIdle:     {Party: gang.PartyGang, Response: Fail},
	DiskExceeded: {Party: gang.PartyGang, Response: Retry, AvoidNode: true}, // another node may have more space

	TemplateChanged:     {Party: gang.PartyTemplate, Response: Requeue},
	TemplateUnavailable: {Party: gang.PartyTemplate, Response: HoldTemplate},
	TemplateMismatch:    {Party: gang.PartyTemplate, Response: BackOff, AvoidNode: true, Suspicion: gang.Unfit},
	TemplateBroken:      {Party: gang.PartyTemplate, Response: Fail},

	NodeLost:     {Party: gang.PartyNode, Response: Retry, AvoidNode: true},
	GPUFailed:    {Party: gang.PartyNode, Response: Retry, AvoidNode: true},
	WrongResult:  {Party: gang.PartyNode, Response: Requeue},
	NodeExcluded: {Party: gang.PartyNode, Response: Requeue},
	NodeUnfit:    {Party: gang.PartyNode, Response: BackOff, AvoidNode: true, Suspicion: gang.Unfit},
	PortTaken:    {Party: gang.PartyNode, Response: BackOff, AvoidNode: true, Suspicion: gang.Unfit},
	NodeFull:     {Party: gang.PartyNode, Response: BackOff, AvoidNode: true, Suspicion: gang.Unfit},

	NodeReclaimed:   {Party: gang.PartyNode, Response: Requeue},
	NodeShutdown:    {Party: gang.PartyNode, Response: Requeue},
	NodeUnreachable: {Party: gang.PartyNode, Response: Requeue},
	DiskFull:        {Party: gang.PartyNode, Response: Requeue},
	WeightsUnusable: {Party: gang.PartyNode, Response: BackOff},
	GPUUnresponsive: {Party: gang.PartyNode, Response: Requeue, AvoidNode: true},
	GPUsNotFree:     {Party: gang.PartyNode, Response: BackOff},

	CheckpointUnreadable: {Party: gang.PartyNode, Response: BackOff, AvoidNode: true, Suspicion: gang.Unfit},
	CheckpointRejected:   {Party: gang.PartyNode, Response: Requeue, AvoidNode: true, Suspicion: gang.Disputed},

	NomadUnavailable:  {Party: gang.PartyService, Response: Requeue, Pause: NomadPause},
	LeaderUnavailable: {Party: gang.PartyService, Response: Requeue},
	// The store, or a file server, may be unreachable from this node only.
	BlobUnavailable: {Party: gang.PartyService, Response: BackOff, AvoidNode: true, Suspicion: gang.Unfit},
	MountHung:       {Party: gang.PartyService, Response: BackOff, AvoidNode: true, Suspicion: gang.Unfit},
	ResultLost:      {Party: gang.PartyService, Response: Retry, AvoidNode: true, Suspicion: gang.Blamed},

	SwitchFailed: {Party: gang.PartyService, Response: Requeue},
	ParkingOOM:   {Party: gang.PartyService, Response: Requeue},
	LaneTooLarge: {Party: gang.PartyService, Response: Requeue},
	LaneEnded:    {Party: gang.PartyService, Response: Requeue},
	AfterRefusal: {Party: gang.PartyService, Response: Requeue},
}

// Verdict classifies a failure.
func (k Kind) Verdict() Verdict { return verdicts[k] }

// MayBeNetwork reports whether ranks that cannot connect to each other could fail in this way.
func (k Kind) MayBeNetwork() bool { return k == RunnerFailed || k == RanksStalled || k == NotReady }

// Streak counts the latest consecutive attempts that ended with this kind.
func (k Kind) Streak(attempts []gang.Attempt) int {
	n := 0
	for n < len(attempts) && attempts[len(attempts)-1-n].Failure == string(k) {
		n++
	}
	return n
}

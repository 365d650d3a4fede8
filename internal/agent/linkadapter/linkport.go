// Package linkadapter converts link messages to coordinator inputs, and coordinator actions to link messages. Both
// the agent and the control plane simulation use it.
package linkadapter

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/rankhealth"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/saves"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/store/ranklog"
)

// Input converts a link event to a coordinator input. It returns nil for events that the coordinator does not need.
func Input(e link.Event) msg.Input {
	switch e := e.(type) {
	case link.DriverHello:
		return driverUp(e)
	case link.CacheReported:
		return msg.CacheReported(e)
	case link.Checked:
		return msg.NodeChecked{UUIDs: e.UUIDs, ID: e.Result.Id, Reached: e.Result.Reached, BlobError: e.Result.BlobError}
	case link.Sampled:
		return samplesInput(e)
	case link.DriverGone:
		return msg.DriverDown{UUIDs: e.UUIDs}
	case link.Inventory:
		return inventory(e.GPUs)
	case link.HostSilent:
		return msg.HostSilent{UUIDs: e.UUIDs}
	case link.HostResponsive:
		return msg.HostHeard{UUIDs: e.UUIDs}
	case link.KeeperGone:
		return msg.KeeperGone{Keeper: msg.Keeper(e.Keeper)}
	case link.KeeperReported:
		return keeperInput(msg.Keeper(e.Keeper), e.Report)
	}
	return nil
}

// maxMillis is one year. Durations reported by a node are capped at it.
const maxMillis = 365 * 24 * 3600 * 1000

// clampMillis limits a node's duration to the range 0 to maxMillis, so that it is safe for arithmetic and JSON.
func clampMillis(millis float64) float64 {
	if !(millis >= 0) { // also true for NaN
		return 0
	}
	return min(millis, maxMillis)
}

// maxHostName is the maximum length of a DNS name.
const maxHostName = 253

// Check converts a node check to the message for a driver plugin.
func Check(c msg.CheckNode, blobURL, storeID string) *linkpb.Check {
	if len(c.Peers) > 0 {
		return &linkpb.Check{Id: c.ID, Peers: c.Peers}
	}
	return &linkpb.Check{Id: c.ID, BlobUrl: blobURL, StoreId: storeID}
}

func validity(m *linkpb.Validity) auth.Validity {
	return auth.Validity{From: m.GetFromMillis(), Until: m.GetUntilMillis()}
}

func driverUp(e link.DriverHello) msg.DriverUp {
	hello := e.Hello
	up := msg.DriverUp{UUIDs: hello.GpuUuids, Spot: hello.Spot, Plugin: hello.PluginVersion, Problem: hello.Problem, Uploading: hello.Uploading, UploadsFailing: hello.UploadsFailing}
	up.TooOld = hello.Protocol < gang.MinLinkProtocol
	if hello.Live != nil {
		up.LiveLanes = make([]gang.LaneID, len(hello.Live.Lanes))
		for i, id := range hello.Live.Lanes {
			up.LiveLanes[i] = gang.LaneID(id)
		}
	}
	up.Disk = diskPressure(hello.DiskPressure)
	up.HungMounts = hello.HungMounts
	up.Uploads = pendingUploads(hello.Uploads)
	up.Exits = recordedExits(hello.Exits)
	up.Certificate = validity(hello.Certificate)
	up.CA = validity(hello.Ca)
	if len(hello.Address) <= maxHostName {
		up.Address = hello.Address
	}
	if hello.ClockMillis != 0 {
		up.ClockAhead = time.UnixMilli(hello.ClockMillis).Sub(e.At)
	}
	if s := hello.Shutdown; s != nil {
		up.ShuttingDown = true
		up.ShutdownIn = time.Duration(min(s.LeftMillis, maxMillis)) * time.Millisecond
	}
	if n := hello.Notice; n != nil {
		up.Notice = &msg.SpotNotice{Left: time.Duration(min(n.LeftMillis, maxMillis)) * time.Millisecond, Reason: n.Reason}
	}
	return up
}

func diskPressure(m *linkpb.DiskPressure) msg.DiskPressure {
	return msg.DiskPressure{Problem: step.Clip(m.GetProblem()), Lane: gang.LaneID(step.Clip(m.GetLane())), Use: step.Clip(m.GetUse()), Offender: m.GetOffender()}
}

func inventory(gpus []*linkpb.Gpu) msg.Inventory {
	out := msg.Inventory{GPUs: make([]msg.GPUView, len(gpus))}
	for i, g := range gpus {
		out.GPUs[i] = msg.GPUView{
			UUID: g.Uuid, Index: int(g.Index), Model: g.Model, MemoryMiB: int(min(g.MemoryMib, math.MaxInt32)),
			Island: int(g.NvlinkIsland), NUMA: int(g.NumaNode), Healthy: g.Healthy, Reason: g.Reason, Failed: g.Failed,
			ForeignUse: g.ForeignUse, ForeignUseCertain: g.ForeignUseCertain, Unresponsive: g.Unresponsive,
		}
	}
	return out
}

func keeperInput(from msg.Keeper, r *linkpb.KeeperReport) msg.Input {
	switch r := r.Report.(type) {
	case *linkpb.KeeperReport_Admit:
		m := r.Admit
		return msg.KeeperAdmit{Keeper: from, Address: m.Address, State: keeperState(m.State),
			Run: runOf(m.Gang, m.Attempt), Term: link.TermOf(m.Fence), Protocol: int(m.Protocol), CanReset: m.Resets, WritesVolume: m.WritesVolume, Ports: m.Ports,
			LocalHost: m.LocalHost, RendezvousPort: int(m.RendezvousPort),
			Submission: m.Submission, StopTimeout: programWait(m.StopTimeoutMillis)}
	case *linkpb.KeeperReport_Ready:
		return readyReport(from, r.Ready)
	case *linkpb.KeeperReport_Parking:
		return parkingReport(from, r.Parking)
	case *linkpb.KeeperReport_Accepted:
		m := r.Accepted
		return msg.KeeperAccepted{Keeper: from, Run: runOf(m.Gang, m.Attempt), MasterPort: int(m.MasterPort), OrdinaryProgram: m.Mute,
			KillGrace: programWait(m.KillGraceMillis), RshTicket: string(m.RshTicket[:min(len(m.RshTicket), maxTicketBytes)])}
	case *linkpb.KeeperReport_Stage:
		m := r.Stage
		return msg.KeeperStage{Keeper: from, Run: runOf(m.Gang, m.Attempt), Rank: int(m.Rank), Stage: m.Stage}
	case *linkpb.KeeperReport_Step:
		m := r.Step
		return msg.KeeperStep{Keeper: from, Run: runOf(m.Gang, m.Attempt), N: int(m.N), RankStep: rankStep(m), Others: otherRanks(m.Others)}
	case *linkpb.KeeperReport_Saved:
		m := r.Saved
		return msg.KeeperSaved{Keeper: from, Run: runOf(m.Gang, m.Attempt), Step: int(m.Step), Model: m.ModelDigest, Shards: shards(m.Shards), Local: m.Local}
	case *linkpb.KeeperReport_SaveStatus:
		return saveStatus(from, r.SaveStatus)
	case *linkpb.KeeperReport_Missed:
		m := r.Missed
		return msg.KeeperMissed{Keeper: from, Run: runOf(m.Gang, m.Attempt), Done: int(m.Done)}
	case *linkpb.KeeperReport_Committed:
		m := r.Committed
		return msg.KeeperCommitted{Keeper: from, Run: runOf(m.Gang, m.Attempt), Step: int(m.Step), Err: m.Error}
	case *linkpb.KeeperReport_Prefetched:
		m := r.Prefetched
		return msg.KeeperPrefetched{Keeper: from, Run: runOf(m.Gang, m.Attempt), Err: m.Error, CheckpointUnusable: m.Unusable, CheckpointDamaged: m.Damaged, BadInput: m.BadInput}
	case *linkpb.KeeperReport_CheckpointProgress:
		return msg.KeeperCheckpointProgress{Keeper: from, Run: runOf(r.CheckpointProgress.Gang, r.CheckpointProgress.Attempt)}
	case *linkpb.KeeperReport_Activity:
		m := r.Activity
		return msg.KeeperActivity{Keeper: from, Run: runOf(m.Gang, m.Attempt), Rank: int(m.Rank), LastLine: m.LastLine, Storing: m.Storing}
	case *linkpb.KeeperReport_Paused:
		return msg.KeeperPaused{Keeper: from, Run: runOf(r.Paused.GetGang(), r.Paused.GetAttempt()), Since: time.UnixMilli(r.Paused.GetSinceUnixMillis())}
	case *linkpb.KeeperReport_Clocks:
		return msg.KeeperClocks{Keeper: from, GPU: r.Clocks.GpuUuid, HeldBy: r.Clocks.Reasons}
	case *linkpb.KeeperReport_Result:
		m := r.Result
		return msg.KeeperResult{Keeper: from, Run: runOf(m.Gang, m.Attempt), Artifact: artifact(m.Gang, m.Artifact), Thumbnail: artifact(m.Gang, m.Thumbnail),
			Warning: m.Artifact.GetWarning(), Incomplete: m.Artifact.GetIncomplete(), FinalPart: m.GetFinalPart(), Exited: m.Exited, Uploading: m.Uploading,
			IndependentFiles: fingerprints(m.IndependentFiles)}
	default:
		return keeperEndInput(from, r)
	}
}

// keeperEndInput converts the reports that lead to the end of a run or a lane.
func keeperEndInput(from msg.Keeper, report any) msg.Input {
	switch r := report.(type) {
	case *linkpb.KeeperReport_StoreWait:
		m := r.StoreWait
		return msg.KeeperStoreWait{Keeper: from, Run: runOf(m.Gang, m.Attempt), Result: m.Result, Locked: m.Locked, Err: m.Error}
	case *linkpb.KeeperReport_Error:
		m := r.Error
		return msg.KeeperError{Keeper: from, Run: runOf(m.Gang, m.Attempt), Rank: int(m.Rank), Class: m.Class, Retryable: m.Retryable, Message: m.Message,
			Culprit: culprit(m), GoodStep: int(m.GoodStep), Refusal: m.Refusal, ExitCode: exitCode(m.ExitCode, 0)}
	case *linkpb.KeeperReport_DiskPressure:
		return msg.KeeperDiskPressure{Keeper: from, Pressure: diskPressure(r.DiskPressure)}
	case *linkpb.KeeperReport_SwitchFailed:
		return switchFailed(from, r.SwitchFailed)
	case *linkpb.KeeperReport_Warning:
		m := r.Warning
		return msg.KeeperWarning{Keeper: from, Run: runOf(m.Gang, m.Attempt), Suspect: int(m.Suspect), Class: m.Class, Message: m.Message}
	case *linkpb.KeeperReport_RanksDone:
		return msg.KeeperRanksDone{Keeper: from, Run: runOf(r.RanksDone.GetGang(), r.RanksDone.GetAttempt())}
	case *linkpb.KeeperReport_Interrupted:
		m := r.Interrupted
		return msg.KeeperInterrupted{Keeper: from, Run: runOf(m.Gang, m.Attempt), Message: m.Message, Signal: m.Signal}
	case *linkpb.KeeperReport_RankExit:
		m := r.RankExit
		return msg.KeeperRankExit{Keeper: from, Run: runOf(m.Gang, m.Attempt), Rank: int(m.Rank), Message: describeExit(m), OOMKilled: m.OutOfMemory,
			ExitCode: exitCode(m.ExitCode, m.Signal)}
	case *linkpb.KeeperReport_Ended:
		m := r.Ended
		return msg.KeeperEnded{Keeper: from, Run: runOf(m.Gang, m.Attempt), Outcome: outcome(m.Outcome), Message: m.Message, Closing: m.Closing,
			Uploading: m.Uploading}
	case *linkpb.KeeperReport_Refused:
		m := r.Refused
		return msg.KeeperRefused{Keeper: from, Run: runOf(m.Gang, m.Attempt), Reason: m.Reason}
	case *linkpb.KeeperReport_Closed:
		m := r.Closed
		return msg.KeeperClosed{
			Keeper: from, Reason: m.Reason, ByNomad: m.StoppedByNomad,
			NoProgram: m.RunnerFailed && (m.ExitCode == runner.ExitNotExecutable || m.ExitCode == runner.ExitNotFound),
		}
	}
	return nil
}

func runOf(id string, attempt uint32) msg.Run {
	return msg.Run{Gang: gang.ID(id), Attempt: int(attempt)}
}

// rankStep converts one rank's step, from either a Step report or an entry of its Others.
func rankStep(m interface {
	GetRank() uint32
	GetI() uint32
	GetMillis() float64
	GetCrc() uint32
	GetFinite() bool
	GetPast() []*linkpb.PastStep
}) msg.RankStep {
	return msg.RankStep{Rank: int(m.GetRank()), I: int(m.GetI()), Millis: clampMillis(m.GetMillis()), CRC: m.GetCrc(), NotFinite: !m.GetFinite(), Past: pastSteps(m.GetPast())}
}

// otherRanks converts the steps of a lane's other ranks. It keeps at most as many as a node can have GPUs.
func otherRanks(all []*linkpb.RankStep) []msg.RankStep {
	if len(all) == 0 {
		return nil
	}
	out := make([]msg.RankStep, min(len(all), cluster.MaxGPUsPerNode))
	for i := range out {
		out[i] = rankStep(all[i])
	}
	return out
}

func pastSteps(past []*linkpb.PastStep) []rankhealth.Step {
	if len(past) == 0 {
		return nil
	}
	out := make([]rankhealth.Step, len(past))
	for i, s := range past {
		out[i] = rankhealth.Step{I: int(s.I), Millis: clampMillis(s.Millis), CRC: s.Crc, NotFinite: !s.Finite}
	}
	return out
}

// culprit returns the rank that a runner blames, or nil if it names none.
func culprit(m *linkpb.RunnerError) *int {
	if m.Culprit == nil {
		return nil
	}
	rank := int(*m.Culprit)
	return &rank
}

// maxContentType limits the length of a result's content type, which is stored in the gang's record. Keepers truncate
// it to far less.
const maxContentType = 1 << 10

// artifact converts a result that a keeper stored for a gang. It returns nil if the key names any other object in the
// blob store, because the gang's user can download that object.
func artifact(gangID string, a *linkpb.Artifact) *gang.Artifact {
	if a == nil {
		return nil
	}
	out := &gang.Artifact{Key: a.Key, SHA256: a.Sha256, Bytes: a.Bytes, ContentType: a.ContentType}
	if !out.IsResultOf(gang.ID(gangID)) || out.Bytes < 0 || len(out.ContentType) > maxContentType {
		return nil
	}
	return out
}

func shards(all []*linkpb.Shard) []msg.Shard {
	out := make([]msg.Shard, len(all))
	for i, s := range all {
		out[i] = msg.Shard{Rank: int(s.Rank), Key: s.Key, SHA256: s.Sha256, Bytes: s.Bytes, Name: s.Name}
	}
	return out
}

// describeExit describes how a rank exited, for the gang's user.
func describeExit(m *linkpb.RankExit) string {
	last := ""
	if m.LastLine != "" {
		last = fmt.Sprintf(" (its last line: %s)", m.LastLine)
	}
	switch {
	case m.OutOfMemory:
		return "OOM-killed: " + cmp.Or(m.MemoryAdvice, "increase the memory of the gang or its template, which all ranks of a member share")
	case m.Signal != 0:
		return fmt.Sprintf("killed by signal %d%s", m.Signal, last)
	default:
		return fmt.Sprintf("exit code %d%s", m.ExitCode, last)
	}
}

// exitCode returns the exit status that a shell would report.
func exitCode(code, signal int32) int {
	if signal != 0 {
		code = 128 + signal
	}
	return int(uint8(code))
}

func keeperState(s linkpb.LaneState) msg.KeeperState {
	switch s {
	case linkpb.LaneState_LANE_STATE_LOADING:
		return msg.KeeperLoading
	case linkpb.LaneState_LANE_STATE_IDLE:
		return msg.KeeperIdle
	case linkpb.LaneState_LANE_STATE_BUSY:
		return msg.KeeperBusy
	case linkpb.LaneState_LANE_STATE_CLOSING:
		return msg.KeeperClosing
	}
	return msg.KeeperNew
}

func outcome(o linkpb.Outcome) msg.Outcome {
	switch o {
	case linkpb.Outcome_OUTCOME_SUCCEEDED:
		return msg.OutcomeSucceeded
	case linkpb.Outcome_OUTCOME_RANK_LOST:
		return msg.OutcomeRankLost
	case linkpb.Outcome_OUTCOME_CANCELLED:
		return msg.OutcomeCancelled
	case linkpb.Outcome_OUTCOME_LEASE_EXPIRED:
		return msg.OutcomeLeaseExpired
	case linkpb.Outcome_OUTCOME_STORE_FAILED:
		return msg.OutcomeStoreFailed
	case linkpb.Outcome_OUTCOME_TASK_STOPPED:
		return msg.OutcomeTaskStopped
	case linkpb.Outcome_OUTCOME_YIELDED:
		return msg.OutcomeYielded
	}
	return msg.OutcomeError
}

// inputs converts a run's input files, keyed by name.
func inputs(all map[string]gang.Artifact) map[string]*linkpb.Artifact {
	out := make(map[string]*linkpb.Artifact, len(all))
	for name, a := range all {
		out[name] = &linkpb.Artifact{Key: a.Key, Sha256: a.SHA256, Bytes: a.Bytes, ContentType: a.ContentType}
	}
	return out
}

// resumeKey returns the manifest key of the checkpoint from which a run resumes, or "".
func resumeKey(a msg.StartRun) string {
	if a.Resume == nil {
		return ""
	}
	return checkpoint.Locate(a.Run.Gang, *a.Resume).Key()
}

func commitOrder(a msg.CommitRun) *linkpb.Commit {
	m := checkpoint.Manifest{Gang: a.Run.Gang, Fence: a.Fence, Saved: a.Saved, Model: a.Model, Shards: make([]checkpoint.Shard, 0, len(a.Shards))}
	for _, s := range a.Shards {
		m.Shards = append(m.Shards, checkpoint.Shard(s))
	}
	out := &linkpb.Commit{Gang: string(a.Run.Gang), Attempt: uint32(a.Run.Attempt), Step: uint32(a.Saved.Step), Manifest: gang.Encode(m), AddOwn: a.AddOwn}
	for _, s := range a.Keep {
		out.Keep = append(out.Keep, checkpoint.Point{Gang: a.Run.Gang, Attempt: s.Attempt, Step: s.Step}.Key())
	}
	return out
}

// Order converts a coordinator action to a keeper order. The order is nil if the action is not addressed to a keeper.
// Results and checkpoints go to the store at blobURL.
func Order(a msg.Action, blobURL string) (to link.Keeper, order *linkpb.KeeperOrder) {
	switch a := a.(type) {
	case msg.AdmitLane:
		admitted := &linkpb.Admitted{LeaseMillis: uint32(link.Lease.Milliseconds()), OpenedFor: runOrder(a.OpenedFor, blobURL), Resume: a.Resume}
		if a.MaxRun != nil {
			admitted.MaxRunMillis = new(uint64(a.MaxRun.Milliseconds()))
		}
		return link.Keeper(a.To), &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Admitted{Admitted: admitted}}
	case msg.RefuseLane:
		return link.Keeper(a.To), &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_NotAdmitted{NotAdmitted: &linkpb.Refused{Reason: a.Reason}}}
	case msg.StartRun:
		run := runOrder(&a, blobURL)
		if a.Prefetch {
			return link.Keeper(a.To), &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Prefetch{Prefetch: run}}
		}
		return link.Keeper(a.To), &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Run{Run: run}}
	case msg.SwitchModel:
		return link.Keeper(a.Run.To), switchOrder(a, blobURL)
	case msg.PreloadModel:
		return link.Keeper(a.To), preloadOrder(a)
	case msg.SaveRun:
		return link.Keeper(a.To), &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Save{Save: &linkpb.Save{
			Gang: string(a.Run.Gang), Attempt: uint32(a.Run.Attempt), AtStep: uint32(a.Step), Hold: a.Hold,
			Barrier: a.Barrier, Collect: a.Collect, Urgent: a.Urgent, Passive: a.Passive, SelfSaving: a.SelfSaving,
			CommittedStep: new(uint32(a.CommittedStep)), Version: a.Version, WithheldSignals: a.WithheldSignals, Local: a.Local}}}
	case msg.CommitRun:
		return link.Keeper(a.To), &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Commit{Commit: commitOrder(a)}}
	case msg.CompleteRun:
		return link.Keeper(a.To), &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Complete{Complete: &linkpb.RunRef{
			Gang: string(a.Run.Gang), Attempt: uint32(a.Run.Attempt)}}}
	case msg.YieldRun:
		return link.Keeper(a.To), &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Yield{Yield: &linkpb.Yield{
			Gang: string(a.Run.Gang), Attempt: uint32(a.Run.Attempt), Reason: a.Reason, WithinMillis: uint32(a.Within.Milliseconds())}}}
	case msg.CancelRun:
		return link.Keeper(a.To), &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Cancel{Cancel: &linkpb.Cancel{
			Gang: string(a.Run.Gang), Attempt: uint32(a.Run.Attempt), Reason: a.Reason, Restarts: a.Restarts}}}
	case msg.CloseLane:
		return link.Keeper(a.To), &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Close{Close: &linkpb.Close{Reason: a.Reason}}}
	}
	return link.Keeper{}, nil
}

// maxTicketBytes limits the ticket from member 0, which is forwarded to every other member.
const maxTicketBytes = 256

func runOrder(a *msg.StartRun, blobURL string) *linkpb.Run {
	if a == nil {
		return nil
	}
	run := &linkpb.Run{
		Gang: string(a.Run.Gang), Attempt: uint32(a.Run.Attempt), Member: uint32(a.Member), FirstRank: uint32(a.FirstRank), World: uint32(a.World),
		MasterAddress: a.MasterAddress, MasterPort: uint32(a.MasterPort), Peers: a.Peers, Params: a.Params, BlobUrl: blobURL,
		Tier: a.Tier, Inputs: inputs(a.Inputs), Resume: resumeKey(*a), LogPrefix: ranklog.Prefix(a.Run.Gang, a.Accepted, a.Run.Attempt),
		MemberZeroWaitMillis: uint64(a.MemberZeroWait.Milliseconds()),
		StepReportMillis:     uint32(a.StepReportInterval.Milliseconds()),
		LostAfterMillis:      uint64(a.LostAfter.Milliseconds()), MaxRunMillis: uint64(a.MaxRun.Milliseconds()),
		Model: a.Model, Pins: pins(a.Pins), ParkBytes: uint64(a.ParkBytes), WritesVolume: a.WritesVolume, Submission: a.Submission,
		SubordinateIds: a.SubordinateIDs, FlushAfterClose: a.FlushAfterClose,
	}
	if a.RshTicket != "" {
		run.RshTicket = []byte(a.RshTicket)
	}
	if a.Pipeline != nil {
		run.Pipeline = gang.Encode(a.Pipeline)
	}
	if a.Source != nil {
		run.GitCommit = a.Source.Commit
		run.GitModified = a.Source.Modified
	}
	run.KeepFinalCheckpoint = a.KeepFinalCheckpoint
	run.CheckpointsArePartialOutput = a.CheckpointsArePartialOutput
	run.Resumes = a.HasCheckpointBlock
	if a.Checkpoint != (gang.CheckpointOptions{}) {
		run.CheckpointOptions = gang.Encode(a.Checkpoint)
	}
	run.Tenant = a.Tenant
	run.RunAs = string(a.RunAs)
	run.SingleUse = a.SingleUse
	run.Video = a.Video
	if a.Overrides != nil {
		run.Overrides = gang.Encode(a.Overrides.ForKeeper())
		run.SecretNames = a.Overrides.SecretEnv.Names()
	}
	return run
}

func saveStatus(from msg.Keeper, m *linkpb.SaveStatus) msg.KeeperSaveStatus {
	return msg.KeeperSaveStatus{
		Keeper: from, Run: runOf(m.Gang, m.Attempt), Step: int(m.Step),
		Waiting: m.Waiting, Written: m.Written, Exited: m.Exited, Evidence: saves.Decode(m.Evidence),
		Signalled: m.Signalled, HasHandler: m.HasHandler, Unhandled: m.Unhandled, Idle: m.Idle, Unanswered: m.Unanswered,
		Version: m.Version, Crash: m.Crash, Warning: m.Warning, SettledFor: time.Duration(min(m.SettledMillis, maxMillis)) * time.Millisecond,
	}
}

// programWait converts and caps a wait that a keeper requests for its program.
func programWait(millis uint32) time.Duration {
	return min(time.Duration(millis)*time.Millisecond, taskconfig.MaxGrace)
}

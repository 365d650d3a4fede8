package api

import (
	"cmp"
	"math"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// The view functions convert stored records to API types, so that a new stored field is never published by accident.
// TestViews_MapEveryField fails until such a field is mapped, or listed as omitted.

// convertAll converts each element of a slice. The result is never nil, so that it encodes as [].
func convertAll[From, To any](in []From, convert func(From) To) []To {
	out := make([]To, len(in))
	for i := range in {
		out[i] = convert(in[i])
	}
	return out
}

// nonNil returns an empty slice for nil, so that a required list encodes as [].
func nonNil[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

// convertOptional converts the value behind a pointer. It returns nil for nil.
func convertOptional[From, To any](in *From, convert func(From) To) *To {
	if in == nil {
		return nil
	}
	return new(convert(*in))
}

// GangView converts a gang's status to its API type. It does not redact.
func GangView(g ganginfo.Status) client.Gang {
	owner := cmp.Or(g.Spec.Owner(), g.Owner)
	view := client.Gang{
		Version:             g.Version,
		ID:                  string(g.ID),
		State:               client.State(g.State),
		Seq:                 g.Seq,
		Order:               g.Order,
		Held:                g.Held,
		OperatorHold:        g.OperatorHold,
		PendingStop:         client.PendingStop{Action: string(g.PendingStop.Action), Force: g.PendingStop.Force, Since: g.PendingStop.Since, Deadline: g.PendingStop.Deadline},
		StopError:           g.StopError,
		Tenant:              g.Tenant,
		Submitter:           owner.Token,
		User:                owner.User,
		Tier:                g.Tier,
		Template:            g.Template,
		GPUs:                g.GPUs,
		PerNode:             g.PerNode,
		Accepted:            g.Accepted,
		Attempt:             g.Attempt,
		Fence:               client.Fence{Epoch: g.Fence.Epoch, Index: g.Fence.Index},
		Members:             convertAll(g.Members, memberView),
		Avoid:               g.Avoid,
		BackoffUntil:        g.BackoffUntil,
		Failures:            g.Failures,
		RunMillis:           g.RunMillis,
		GPUMillis:           g.GPUMillis,
		Utilization:         utilizationView(g.Utilization),
		Telemetry:           g.Telemetry,
		IdleMillis:          g.IdleMillis,
		IdleWarning:         g.IdleWarning,
		FixedSize:           g.FixedSize,
		Guaranteed:          g.Guaranteed,
		Why:                 g.Why,
		Times:               timesView(g.Times),
		Checkpoints:         convertAll(g.Saved, savedView),
		UploadingCheckpoint: localSaveView(g.Local),
		HasCheckpointData:   g.HasCheckpointData,
		RetainedUntil:       g.RetainedUntil,
		FinalCheckpoint:     convertOptional(g.Final, finalCheckpointView),
		CheckpointError:     g.CheckpointError,
		CheckpointWarning:   g.CheckpointWarning,
		PreemptionWarning:   g.PreemptionWarning,
		OutputWarning:       g.OutputWarning,
		Notices:             convertAll(g.Notices, noticeView),
		Attempts:            convertAll(g.Attempts, attemptView),
		Artifact:            convertOptional(g.Artifact, artifactView),
		Thumbnail:           convertOptional(g.Thumbnail, artifactView),
		Outputs:             convertAll(g.Outputs, outputView),
		MoreOutput:          g.MoreOutput,
		PartialAttempts:     g.PartialAttempts(),
		Target:              client.State(g.Target),
		Spec:                convertOptional(g.Spec, specView),
		Code:                client.WaitCode(g.Code),
		Reason:              g.Reason,
		Wait:                convertOptional(g.Wait, waitView),
		Position:            g.Position,
		Progress:            g.Progress,
		Lanes:               g.Lanes,
		AvoidNames:          g.AvoidNames,
		Array:               convertOptional(g.Array, elementView),
		Blocked:             g.Blocked,
		Unblocked:           g.Unblocked,
		Dependencies:        g.Dependencies,
		Description:         descriptionView(g),
	}
	view.StatusDescription = ganginfo.StatusDescription(&view)
	return view
}

func memberView(m gang.Member) client.Member {
	return client.Member{Node: m.Node, GPUs: m.GPUs, Lane: string(m.Lane)}
}

func timesView(t gang.Times) client.Times {
	return client.Times{
		Queued: t.Queued, Decided: t.Decided, Dispatched: t.Dispatched, Allocated: t.Allocated,
		Admitted: t.Admitted, Ready: t.Ready, Started: t.Started, Stepped: t.Stepped, Ended: t.Ended,
		Resumed: t.Resumed, PausedMillis: t.PausedMillis,
	}
}

func savedView(s gang.Saved) client.SavedCheckpoint {
	return client.SavedCheckpoint{
		Evidence: string(s.Evidence),
		Attempt:  s.Attempt, Step: s.Step, Steps: s.Steps, RunMillis: s.RunMillis, At: s.At, GPUs: s.GPUs,
		FromGang: string(s.FromGang), FromAttempt: s.FromAttempt, Final: s.Final,
	}
}

// localSaveView returns the newest local save, or nil.
func localSaveView(saves []gang.LocalSave) *client.SavedCheckpoint {
	if len(saves) == 0 {
		return nil
	}
	return new(savedView(saves[0].Saved))
}

func finalCheckpointView(f gang.FinalCheckpoint) client.FinalCheckpoint {
	return client.FinalCheckpoint{Attempt: f.Attempt, GPUs: f.GPUs, At: f.At, Bytes: f.Bytes, RetainedUntil: f.Until, Shared: f.Shared}
}

func attemptView(a gang.Attempt) client.Attempt {
	return client.Attempt{
		N: a.N, Decided: a.Decided, Started: a.Started, Ended: a.Ended,
		Why: a.Why, WrongFrom: a.WrongFrom, Cause: a.Cause, For: string(a.For), Mode: a.Mode,
		Failure: a.Failure, Party: string(a.Party), ExitCode: a.ExitCode,
		SavedStep: a.SavedStep, SavedOf: a.SavedOf, LostGPUMillis: a.LostGPUMillis,
		Members: convertAll(a.Members, attemptMemberView),
	}
}

func attemptMemberView(m gang.AttemptMember) client.AttemptMember {
	return client.AttemptMember{Member: m.Member, Node: m.Node, NodeName: m.NodeName, Allocation: m.Allocation}
}

func artifactView(a gang.Artifact) client.Artifact {
	return client.Artifact{Key: a.Key, SHA256: a.SHA256, Bytes: a.Bytes, ContentType: a.ContentType}
}

func waitView(r ganginfo.WaitReason) client.WaitReason {
	return client.WaitReason{
		Code: client.WaitCode(r.Code), Detail: r.Detail, BlockedBy: string(r.BlockedBy),
		Victims: convertAll(r.Victims, func(id gang.ID) string { return string(id) }),
		Model:   r.Model, SavesMillis: r.SavesMillis, StartsInMillis: r.StartsInMillis, PreemptsInMillis: r.PreemptsInMillis,
		Blocker: blockerView(r.Blocker),
	}
}

func blockerView(b ganginfo.Blocker) client.Blocker {
	if b == (ganginfo.Blocker{}) {
		return client.Blocker{}
	}
	return client.Blocker{
		ID: string(b.ID), Protection: string(b.Protection), Detail: "it " + cmp.Or(b.Explanation, "is protected"), ForMillis: b.ForMillis, EndsInMillis: b.EndsInMillis,
	}
}

// ExplanationView converts a gang's explanation to its API type. It does not redact.
func ExplanationView(e ganginfo.Explanation) client.Explanation {
	return client.Explanation{
		Gang: GangView(e.Status), Waiting: e.Waiting, Ahead: e.Ahead,
		Starts: e.Starts, Ends: e.Ends, Protected: e.Protected, ModelLocation: e.ModelLocation,
	}
}

func noticeView(n gang.Notice) client.Notice {
	return client.Notice{Code: string(n.Code), Message: n.Message}
}

// utilizationView converts GPU utilization to its API type. It returns nil if nothing was measured.
func utilizationView(u gang.Utilization) *client.Utilization {
	if u == (gang.Utilization{}) {
		return nil
	}
	percent := math.Round(1000*float64(u.BusyMillis)/float64(max(1, u.MeasuredMillis))) / 10
	return &client.Utilization{Percent: percent, MeasuredMillis: u.MeasuredMillis, BusyMillis: u.BusyMillis}
}

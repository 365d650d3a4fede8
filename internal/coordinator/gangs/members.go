package gangs

import (
	"slices"

	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// LocateRank returns a rank's lane, and the UUIDs of its GPUs. Those are all GPUs of the lane if it runs a single
// process, and otherwise one.
func (g *Gang) LocateRank(rank int) (*lanes.Lane, []string) {
	if rank < 0 || len(g.lanes) == 0 {
		return nil, nil
	}
	if !g.rankPerGPU && rank < len(g.lanes) {
		return g.lanes[rank], g.lanes[rank].UUIDs()
	}
	gpusPerMember := len(g.lanes[0].GPUs()) // the same for all members
	member, local := rank/gpusPerMember, rank%gpusPerMember
	if member >= len(g.lanes) || local >= len(g.lanes[member].UUIDs()) {
		return nil, nil
	}
	return g.lanes[member], g.lanes[member].UUIDs()[local : local+1]
}

// MemberRun returns the part of a member's run order that is known when its lane opens.
func (g *Gang) MemberRun(l *lanes.Lane, member int) msg.StartRun {
	return msg.StartRun{
		To: l.Keeper(), Run: g.Run(), Member: member, FirstRank: g.rec.Members[:member].GPUs(), World: g.rec.Members.GPUs(),
		Tenant: g.rec.Tenant, Tier: g.rec.Tier, RunAs: g.spec.RunAs, Overrides: g.spec.Overrides, Pins: g.spec.Pins, Accepted: g.rec.Accepted,
		SingleUse: g.spec.Reuse == gang.ReuseNever && g.spec.Video == "", Video: g.spec.Video != "", Model: g.spec.Model,
		WritesVolume: len(g.spec.Overrides.SharedPaths()) > 0, Submission: g.SubmissionKey(), SubordinateIDs: g.spec.SubordinateIDs,
	}
}

// HasUnfinishedMemberOn reports whether the lane runs a member of the gang's current attempt that has not succeeded yet.
func (g *Gang) HasUnfinishedMemberOn(l *lanes.Lane) bool {
	return l.Run() == g.Run() && l.Stage() < lanes.Done
}

// MarkMemberZeroSucceeded records that member 0's ranks have succeeded. Its output may not be stored yet.
func (t *Table) MarkMemberZeroSucceeded(g *Gang) { g.memberZeroDone = true }

// EndedByMemberZero reports whether an active gang has end_with_member_0, and member 0 has succeeded.
func (g *Gang) EndedByMemberZero() bool {
	return g.spec.EndWithMemberZero && (g.memberZeroDone || !g.HasUnfinishedMemberOn(g.lanes[0]))
}

// AllKeepersKnown reports whether all members' keepers have connected in this term. After a failover, that takes a moment.
func (g *Gang) AllKeepersKnown() bool {
	return !slices.ContainsFunc(g.lanes, func(l *lanes.Lane) bool { return !l.KeeperKnown() })
}

// AwaitsDispatch reports whether the gang has a lane that is still waiting to be submitted to Nomad. It ignores a
// queued lane that has an allocation, because the previous leader has already opened that lane.
func (g *Gang) AwaitsDispatch() bool {
	return g.rec.State == gang.Launching && slices.ContainsFunc(g.lanes, func(l *lanes.Lane) bool { return l.Paced() && l.Stage() < lanes.Allocated })
}

// LaneInBatchQueue returns a lane of a launching gang that waits in Nomad's batch queue, or nil.
func (g *Gang) LaneInBatchQueue() *lanes.Lane {
	if g.rec.State != gang.Launching {
		return nil
	}
	for _, l := range g.lanes {
		if l.InBatchQueue() {
			return l
		}
	}
	return nil
}

// UnresponsiveMember returns the unfinished lane that has had an unresponsive GPU longest, or nil.
func (g *Gang) UnresponsiveMember() (longest *lanes.Lane) {
	for _, l := range g.lanes {
		if !l.UnresponsiveGPU().Since.IsZero() && g.HasUnfinishedMemberOn(l) && (longest == nil || l.UnresponsiveGPU().Since.Before(longest.UnresponsiveGPU().Since)) {
			longest = l
		}
	}
	return longest
}

// WaitingForStore returns the first member that waits for the blob store, or nil.
func (g *Gang) WaitingForStore() *lanes.Lane {
	if !g.storeOutage {
		return nil
	}
	for _, l := range g.lanes {
		if l.Run() == g.Run() && l.WaitsForStore() {
			return l
		}
	}
	return nil
}

// OnlyUploadsLeft reports whether all ranks have finished, and an outage of the blob store has delayed the upload of a result.
func (g *Gang) OnlyUploadsLeft() bool {
	return g.storeOutage && !slices.ContainsFunc(g.lanes, func(l *lanes.Lane) bool {
		return l.Run() == g.Run() && l.Stage() < lanes.Done && !l.StoreWait().Result
	})
}

// RecordStoreWait records that a member has had to wait for the blob store.
func (t *Table) RecordStoreWait(g *Gang) { g.storeOutage = true }

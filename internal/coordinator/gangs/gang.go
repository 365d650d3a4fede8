// Package gangs owns the leader's gangs: their records, attempts and indexes. Gang and Index are read-only. The
// transitions are methods of Table, Queue and Publisher, and each one stores what it changes.
package gangs

import (
	"cmp"
	"fmt"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler"
)

// Gang holds a gang's record, its specification and the in-memory state of its current attempt. The record changes
// only through a Table, Queue or Publisher.
type Gang struct {
	rec      gang.Record
	spec     *gang.Spec
	storage  storageState
	specLost bool // the specification is missing from Consul, so the gang cannot run again

	notBefore time.Time // the end of the backoff after a failure
	inEngine  bool      // the gang is in the engine's queue
	// firstInvalid is zero until a node rejects the config, program or model of the gang's template.
	firstInvalid invalidStart
	// firstStepCounted is set once the time to first step has been measured, in this term or an earlier one.
	firstStepCounted bool
	// storedSaveCost is the last SaveCost for which this leader wrote the record.
	storedSaveCost time.Duration
	// storedUploadTime is the last UploadTime for which this leader wrote the record.
	storedUploadTime time.Duration
	// resumableAtHome is true if the nodes that hold the newest local save can restore it before its upload has finished.
	resumableAtHome bool

	attempt
}

// Run identifies the current attempt.
func (g *Gang) Run() msg.Run { return msg.Run{Gang: g.rec.ID, Attempt: g.rec.Attempt} }

func (g *Gang) Workload() msg.Workload { return msg.Workload{Tier: g.rec.Tier, Tenant: g.rec.Tenant} }

// QueuedFor returns the time since the gang last became eligible to start.
func (g *Gang) QueuedFor(now time.Time) time.Duration {
	return max(0, now.Sub(time.UnixMilli(cmp.Or(g.rec.Times.Queued, g.rec.Accepted))))
}

// IsCheck reports whether the gang is a required health check of GPUs.
func (g *Gang) IsCheck() bool { return len(g.spec.Checks) > 0 }

// queueOrder returns the sort key that orders the queued gangs of one tenant and tier.
func (g *Gang) queueOrder() uint64 { return cmp.Or(g.rec.Order, g.rec.Seq) }

// ForEngine describes the gang's next attempt to the engine.
func (g *Gang) ForEngine() scheduler.Gang {
	out := scheduler.Gang{
		ID: g.rec.ID, Seq: g.queueOrder(), Attempt: g.rec.Attempt + 1, Spec: g.spec,
		Submitted: time.UnixMilli(g.rec.Accepted).UTC(), Held: g.rec.Held, Accepted: true, Lost: g.rec.LongestLostRun(),
	}
	if g.spec.LoadCheck { // the engine gives a warm-up gang only spare GPUs, which a busy cluster never has
		out.Spec = new(*g.spec)
		out.Spec.Warmup = false
	}
	out.Avoid, out.Disfavor = g.rec.NodePreferences()
	out.Home, out.Upload = g.checkpointLocation()
	out.UploadTime = g.UploadTime()
	if g.resumed != nil {
		out.Done = time.Duration(g.resumed.RunMillis) * time.Millisecond
		if g.rec.FixedSize {
			out.Only = g.resumed.GPUs
		}
	}
	return out
}

// SmallestSize returns the fewest GPUs with which the gang can start.
func (g *Gang) SmallestSize() int {
	if only := g.ForEngine().Only; only > 0 {
		return only
	}
	smallest := g.spec.GPUs
	for _, size := range g.spec.Elastic {
		smallest = min(smallest, size.GPUs)
	}
	return smallest
}

// ReadyTimeoutSetting names the setting that limits the start barrier, for error messages.
func (g *Gang) ReadyTimeoutSetting() string {
	if g.spec.ReadyTimeout > 0 {
		return fmt.Sprintf("ready_timeout in the config of template %s", g.rec.Template)
	}
	return "start.ready_timeout in the agent configuration, or set ready_timeout in the template's config"
}

// RunTimeLeft returns the remainder of max_run for the next attempt, or 0 if there is no limit.
func (g *Gang) RunTimeLeft() time.Duration {
	if g.spec.MaxRun == 0 {
		return 0
	}
	return max(time.Millisecond, g.spec.MaxRun-time.Duration(g.rec.RunMillis)*time.Millisecond)
}

// RanFor returns the run time of a running gang over all its attempts.
func (g *Gang) RanFor(now time.Time) time.Duration {
	return time.Duration(g.rec.RunMillis)*time.Millisecond + now.Sub(g.runBegan)
}

// PastMaxRun reports whether the gang is running and has reached max_run.
func (g *Gang) PastMaxRun(now time.Time) bool {
	return g.rec.State == gang.Running && g.spec.MaxRun > 0 && g.RanFor(now) >= g.spec.MaxRun
}

// Matches reports whether a selection includes the gang.
func (g *Gang) Matches(s *ganginfo.Selection) bool { return s.Matches(&g.rec) && s.MatchesSpec(g.spec) }

// Cursor returns the gang's key in a listing.
func (g *Gang) Cursor(o ganginfo.ListOrder, position int) ganginfo.Cursor {
	return o.Cursor(&g.rec, position)
}

// The accessors below return the field of the same name in Gang, attempt or gang.Record, or call the record's method.
// Their results share memory with the gang, and must not be modified. That applies to the specification, to all
// slices, and to the pointers in the result of Record.

func (g *Gang) Accepted() int64                 { return g.rec.Accepted }
func (g *Gang) Array() *gang.ArrayElement       { return copyOf(g.rec.Array) }
func (g *Gang) Artifact() *gang.Artifact        { return copyOf(g.rec.Artifact) }
func (g *Gang) Attempt() int                    { return g.rec.Attempt }
func (g *Gang) Attempts() []gang.Attempt        { return g.rec.Attempts }
func (g *Gang) AvoidedNodes() []string          { return g.rec.Avoid }
func (g *Gang) BadModel() bool                  { return g.badModel }
func (g *Gang) Blocked() bool                   { return g.rec.Blocked }
func (g *Gang) CheckpointError() string         { return g.rec.CheckpointError }
func (g *Gang) CheckpointWarning() string       { return g.rec.CheckpointWarning }
func (g *Gang) EligibleSince() int64            { return g.rec.EligibleSince() }
func (g *Gang) EndedAttempt() *gang.Attempt     { return copyOf(g.rec.EndedAttempt()) }
func (g *Gang) Failure() failure.Kind           { return g.failure }
func (g *Gang) Failures() int                   { return g.rec.Failures }
func (g *Gang) FastestStep() int                { return g.fastestStep }
func (g *Gang) Fence() gang.Fence               { return g.rec.Fence }
func (g *Gang) GPUs() int                       { return g.rec.GPUs }
func (g *Gang) Held() bool                      { return g.rec.Held }
func (g *Gang) ID() gang.ID                     { return g.rec.ID }
func (g *Gang) InEngine() bool                  { return g.inEngine }
func (g *Gang) CheckpointsToKeep() []gang.Saved { return g.rec.CheckpointsToKeep() }
func (g *Gang) Lanes() []*lanes.Lane            { return g.lanes }
func (g *Gang) Members() gang.Placement         { return g.rec.Members }
func (g *Gang) NewestCheckpoint() *gang.Saved   { return copyOf(g.rec.NewestCheckpoint()) }
func (g *Gang) NotBefore() time.Time            { return g.notBefore }
func (g *Gang) OperatorHold() bool              { return g.rec.OperatorHold }
func (g *Gang) Guaranteed() bool                { return g.rec.Guaranteed }
func (g *Gang) PerNode() int                    { return g.rec.PerNode }
func (g *Gang) IsOrdinaryProgram() bool         { return g.ordinary }
func (g *Gang) Progress() client.Progress       { return g.progress }
func (g *Gang) Publication() Publication        { return g.publication }
func (g *Gang) ReadyBy() time.Time              { return g.readyBy }
func (g *Gang) Record() gang.Record             { return g.rec }
func (g *Gang) ResumeCheckpoint() *gang.Saved   { return copyOf(g.resumed) }
func (g *Gang) RunBegan() time.Time             { return g.runBegan }
func (g *Gang) RunMillis() int64                { return g.rec.RunMillis }
func (g *Gang) SavedCheckpoints() []gang.Saved  { return g.rec.Saved }
func (g *Gang) HasCheckpointData() bool         { return g.rec.HasCheckpointData }
func (g *Gang) Seq() uint64                     { return g.rec.Seq }
func (g *Gang) Size() int                       { return g.rec.Size() }
func (g *Gang) Spec() *gang.Spec                { return g.spec }
func (g *Gang) SpecLost() bool                  { return g.specLost }
func (g *Gang) State() gang.State               { return g.rec.State }
func (g *Gang) StepTime() time.Duration         { return g.stepTime }
func (g *Gang) SteppedAt() time.Time            { return g.steppedAt }
func (g *Gang) StoreOutage() bool               { return g.storeOutage }
func (g *Gang) TargetState() gang.State         { return g.rec.Target }
func (g *Gang) Template() string                { return g.rec.Template }
func (g *Gang) Tenant() string                  { return g.rec.Tenant }
func (g *Gang) Tier() string                    { return g.rec.Tier }
func (g *Gang) Times() gang.Times               { return g.rec.Times }
func (g *Gang) UnlistedAttempt() int            { return g.rec.Unlisted }
func (g *Gang) Utilization() gang.Utilization   { return g.rec.Utilization }
func (g *Gang) Why() string                     { return g.rec.Why }

func copyOf[T any](p *T) *T {
	if p == nil {
		return nil
	}
	return new(*p)
}

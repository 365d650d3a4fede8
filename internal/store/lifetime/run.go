package lifetime

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/store/ranklog"
)

// settleTime is the delay before the first task for a run. It is longer than any API request, so a rerun that read a
// gang just before its deletion has finished by then.
const settleTime = time.Minute

// lateReviews are the ages at which a run is reviewed again if a node may still upload its files.
var lateReviews = []time.Duration{10 * time.Minute, time.Hour, day, 7 * day, 30 * day, 365 * day}

// run holds the fields of an ended gang that the service needs. Tasks store it, so it is available after the record is deleted.
type run struct {
	ID     gang.ID `json:"id"`
	Tenant string  `json:"tenant,omitempty"`
	// Accepted and Ended are in Unix milliseconds.
	Accepted int64 `json:"accepted,omitempty"`
	Ended    int64 `json:"ended,omitempty"`
	// Late is true if an attempt did not succeed, so its node may upload files long after the gang has ended.
	Late bool `json:"late,omitempty"`
	// CheckpointsUntil is when the checkpoints' retain period ends, in Unix milliseconds, or 0 if it has no end.
	CheckpointsUntil int64 `json:"checkpoints_until,omitempty"`
	// Deletion is nil while the gang has a record.
	Deletion *deletion `json:"deletion,omitempty"`

	// The remaining fields are known only from the record.

	// isVideo marks a video's gang, for which the service manages only checkpoints.
	isVideo bool
	// hasCheckpointBlock is true if the gang's spec enables checkpoints.
	hasCheckpointBlock bool
	uploads            []string
	// sources are the gangs whose checkpoints this gang has inherited.
	sources []gang.ID
}

func runOf(g *ganginfo.Status) run {
	spec := cmp.Or(g.Spec, new(gang.Spec))
	r := run{
		ID: g.ID, Tenant: g.Tenant, Accepted: g.Accepted, Ended: g.Times.Ended,
		Late:               g.Attempt > 1 || g.Attempt == 1 && g.State != gang.Succeeded,
		CheckpointsUntil:   g.CheckpointsUntil(),
		isVideo:            isVideo(g.ID),
		hasCheckpointBlock: spec.Checkpoint != nil,
		uploads:            spec.UploadKeys(),
	}
	if retain, limited := spec.CheckpointRetention(); limited && r.CheckpointsUntil == 0 {
		r.CheckpointsUntil = r.Ended + retain.Milliseconds()
	}
	for _, saved := range g.Checkpoints() {
		if saved.FromGang != "" && !slices.Contains(r.sources, saved.FromGang) {
			r.sources = append(r.sources, saved.FromGang)
		}
	}
	return r
}

// needsTasks reports whether the run needs scheduled reviews. It is false for most videos, which are far more
// numerous than runs.
func (r *run) needsTasks() bool { return !r.isVideo || r.Late && r.hasCheckpointBlock }

func (r *run) checkpointsExpired(now time.Time) bool {
	return r.CheckpointsUntil != 0 && r.CheckpointsUntil <= gang.Millis(now)
}

// sharedSubjects returns the subjects (see usesFolder) of all data that the run shares with other gangs.
func (r *run) sharedSubjects(now time.Time) []string {
	subjects := slices.Clone(r.uploads)
	if !r.checkpointsExpired(now) {
		for _, source := range r.sources {
			subjects = append(subjects, checkpoint.Prefix(source))
		}
	}
	return subjects
}

func (r *run) logPrefix() string { return ranklog.GangPrefix(r.ID, r.Accepted) }

// nextReview returns the first time after now at which the run needs attention, if there is one. The times
// depend only on the run, so a repeated review schedules no further task.
func (r *run) nextReview(now time.Time) (at time.Time, exists bool) {
	ended := time.UnixMilli(r.Ended)
	times := []time.Time{ended.Add(settleTime), time.UnixMilli(r.CheckpointsUntil)}
	if r.Late {
		for _, age := range lateReviews {
			times = append(times, ended.Add(age))
		}
	}
	times = slices.DeleteFunc(times, func(t time.Time) bool { return !t.After(now) })
	if len(times) == 0 {
		return time.Time{}, false
	}
	return slices.MinFunc(times, time.Time.Compare), true
}

package checkpoints

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// A local save is the last save of a program that will resume. It takes effect as soon as it is complete on the
// nodes' disks. The attempt then ends, and the nodes upload the save. The leader commits the save when all parts are
// in the blob store, or abandons the whole save if one part is lost. Until then, the gang can start only on the same
// nodes, and only if no member needs a new file from another member.

// The leader looks in the blob store for a part that no node reports and that is not known to be stored. The interval
// between these lookups doubles from minLookupInterval to maxLookupInterval.
const minLookupInterval, maxLookupInterval = 100 * time.Millisecond, 5 * time.Second

// collectionTime is the time that the keepers get to find and keep a save that is already complete.
const collectionTime = 3 * time.Second

// Queue reports changes in the checkpoints of queued gangs to the engine.
type Queue interface {
	ReportCheckpointChange(*gangs.Gang)
}

// savesLocally reports whether the attempt's last save may be a local save. It may not if a node is about to go away,
// or the gang is about to end.
func (g *tracked) savesLocally() bool {
	if !g.IsOrdinaryProgram() || !g.grace.is(graceDeadline) && !g.grace.is(gracePatient) && !g.grace.is(graceStraggler) {
		return false
	}
	if cause := g.grace.stop.Cause; cause.Evacuates() || cause == CauseShutdown {
		return false
	}
	uploadsFirst := func(l *lanes.Lane) bool { return !l.SpoolsOutput() }
	return g.PendingStop().Action != gang.StopCancel && !slices.ContainsFunc(g.Lanes(), uploadsFirst)
}

// keepEarlierSave is used when there is no time for a last save. Instead of sending a signal, it collects the
// checkpoint directories, which may hold an earlier save that is not stored yet. It reports whether the collection
// was ordered.
func (m *Manager) keepEarlierSave(g *tracked) bool {
	if !g.savesLocally() || g.grace.unsignalled {
		return false
	}
	g.grace.unsignalled = true
	step.Postpone(&g.grace.deadline, m.step.Now().Add(collectionTime))
	return m.save(g, true)
}

// hasTimeToSave reports whether to signal an ordinary program that must stop within timeLeft. If the directories hold an
// earlier save that is not stored yet, an interrupted save would destroy that one too. That case therefore needs a
// safety margin.
func (g *tracked) hasTimeToSave(timeLeft time.Duration) bool {
	if g.hasUnstoredSave() {
		return timeLeft >= max(g.WriteTime()*3/2, g.WriteTime()+collectionTime)
	}
	return timeLeft >= g.WriteTime()
}

// hasUnstoredSave reports whether the upload of the attempt's last complete save was abandoned, or has failed.
func (g *tracked) hasUnstoredSave() bool {
	ownCheckpoint := g.OwnCheckpoint()
	return g.completeStep != 0 && (ownCheckpoint == nil || ownCheckpoint.Step < g.completeStep)
}

// unanswered reports whether all members were signaled to save, and none has started.
func (s *saving) unanswered() bool {
	return s != nil && s.barrier != nil && !s.barrier.released &&
		s.barrier.all(func(status *memberStatus) bool { return status.Signalled && status.Unanswered })
}

// savedLocally ends an attempt once all its members have completed a local save.
func (m *Manager) savedLocally(g *tracked) {
	s := g.saving
	g.saving = nil
	if g.needsNewerThan(&s.saved) {
		g.grace = nil // AdvanceRequestedStop orders a newer save
	}
	if !s.isLast || g.grace == nil { // the stop was cancelled, so the next passive checkpoint uploads the save
		g.passiveAt = m.step.Now()
		return
	}
	cause := g.grace.stop.Cause
	m.gangs.RecordLocalSave(g.Gang, s.saved, cause == scheduler.Moved || cause == scheduler.Resized || cause == CauseStraggler)
	m.uploading[g.ID()] = g
	m.handleSaveSucceeded(g, s)
	m.endGrace(g, g.stopMode())
}

// upload tracks the upload of one local save. It is not stored: a new leader rebuilds it from reports and lookups.
type upload struct {
	parts []uploadedPart // indexed by member
	// lookingUp is true while a CommitLocal is in flight.
	lookingUp  bool
	nextLookup time.Time
	backoff    time.Duration
}

type uploadedPart struct {
	// reported is true if the node's latest report lists the upload, and it has not failed.
	reported bool
	stored   bool
	// seenAt is when the part was last known to exist. A failed lookup also updates it, so that an outage of the blob
	// store does not make the part count as lost.
	seenAt time.Time
}

// inProgress reports whether a node is known to be uploading the part.
func (p uploadedPart) inProgress(now time.Time) bool {
	return p.reported && now.Sub(p.seenAt) <= gangs.UploadReportLifetime
}

func (m *Manager) uploadOf(g *tracked, save gang.LocalSave) *upload {
	if g.uploads == nil {
		g.uploads = make(map[int]*upload)
	}
	if g.uploads[save.Attempt] == nil {
		parts := slices.Repeat([]uploadedPart{{seenAt: m.step.Now()}}, len(save.Nodes))
		g.uploads[save.Attempt] = &upload{parts: parts}
	}
	return g.uploads[save.Attempt]
}

// HandleUploadsReport applies a node's list of pending uploads.
func (m *Manager) HandleUploadsReport(node string, uploads []msg.PendingUpload) {
	for _, id := range step.SortedKeys(m.uploading) {
		g := m.uploading[id]
		for age, save := range g.LocalSaves() {
			resumable := m.applyReport(g, save, node, uploads)
			if resumable && age == 0 && m.gangs.MarkResumableLocally(g.Gang) {
				m.queue.ReportCheckpointChange(g.Gang)
			}
		}
	}
}

// applyReport applies a node's list of uploads to one local save. It reports whether the node has found that the gang
// can resume from the save before the upload has finished.
func (m *Manager) applyReport(g *tracked, save gang.LocalSave, node string, uploads []msg.PendingUpload) (resumable bool) {
	for member, memberNode := range save.Nodes {
		if memberNode != node {
			continue
		}
		i := slices.IndexFunc(uploads, func(u msg.PendingUpload) bool {
			return u.Gang == g.ID() && u.Attempt == save.Attempt && u.SaveStep == save.Step && u.Member == member && !u.Failing
		})
		u := m.uploadOf(g, save)
		part := &u.parts[member]
		if part.reported || i >= 0 {
			part.seenAt = m.step.Now()
			u.nextLookup = time.Time{}
			u.backoff = 0
		}
		part.reported = i >= 0
		resumable = resumable || i >= 0 && uploads[i].Resumable
	}
	return resumable
}

// CommitUploads tries to commit each local save for which a new part may have reached the blob store.
func (m *Manager) CommitUploads() {
	for _, id := range step.SortedKeys(m.uploading) {
		g := m.uploading[id]
		if len(g.LocalSaves()) == 0 {
			delete(m.uploading, id)
			g.uploads = nil
		}
		for _, save := range g.LocalSaves() {
			u := m.uploadOf(g, save)
			if g.sinceEndOf(save.Attempt, m.step.Now()) > gang.UploadRetryPeriod && !u.lookingUp {
				m.abandonLocalSave(g, save, "its upload did not end in time")
			} else if u.needsLookup(m.step.Now()) {
				u.lookingUp = true
				m.step.AddAction(msg.CommitLocal{Gang: id, Saved: save.Saved, Members: len(save.Nodes), Fence: m.fence, Keep: g.CheckpointsToKeep()})
			}
		}
	}
}

func (u *upload) needsLookup(now time.Time) bool {
	unknown := slices.ContainsFunc(u.parts, func(p uploadedPart) bool { return !p.stored && !p.inProgress(now) })
	allStored := !slices.ContainsFunc(u.parts, func(p uploadedPart) bool { return !p.stored })
	return (unknown || allStored) && !u.lookingUp && !now.Before(u.nextLookup)
}

// HandleLocalCommitResult applies the response to a CommitLocal. A node may be silent for lostAfter before its part
// counts as lost.
func (m *Manager) HandleLocalCommitResult(in msg.LocalCommitted, lostAfter func(*gangs.Gang) time.Duration) {
	g := m.uploading[in.Gang]
	if g == nil {
		return
	}
	i := slices.IndexFunc(g.LocalSaves(), func(l gang.LocalSave) bool { return l.Is(in.Saved) })
	if i < 0 {
		return
	}
	save := g.LocalSaves()[i]
	u := m.uploadOf(g, save)
	u.lookingUp = false
	u.backoff = min(max(2*u.backoff, minLookupInterval), maxLookupInterval)
	u.nextLookup = m.step.Now().Add(u.backoff)

	switch {
	case errors.Is(in.Err, msg.ErrSaveLost):
		m.abandonLocalSave(g, save, in.Err.Error())
	case in.Err != nil:
		m.step.Log("failed to commit a local save; will retry", "gang", g.ID(), "attempt", save.Attempt, "error", in.Err)
		for member := range u.parts {
			u.parts[member].seenAt = m.step.Now()
		}
	case len(in.Missing) == 0:
		m.handleLocalSaveUploaded(g, save)
	default:
		limit := max(lostAfter(g.Gang), gangs.MinUploadSilence)
		if member := u.recordMissing(in.Missing, m.step.Now().Add(-limit)); member >= 0 {
			m.abandonLocalSave(g, save, fmt.Sprintf("the node of member %d has not uploaded its part, nor reported progress for %s", member, limit))
		}
	}
}

// recordMissing records which parts are stored. It returns a member whose part is missing and was last seen no later
// than seenBefore, or -1.
func (u *upload) recordMissing(missing []int, seenBefore time.Time) int {
	for member := range u.parts {
		u.parts[member].stored = !slices.Contains(missing, member)
	}
	return slices.IndexFunc(u.parts, func(p uploadedPart) bool { return !p.stored && !p.seenAt.After(seenBefore) })
}

func (m *Manager) handleLocalSaveUploaded(g *tracked, save gang.LocalSave) {
	m.gangs.MarkLocalSaveCommitted(g.Gang, save.Saved)
	m.gangs.SetUploadTime(g.Gang, g.sinceEndOf(save.Attempt, m.step.Now()))
	m.handleUploadEnded(g)
}

// sinceEndOf returns the time since an attempt ended, or 0 if the record no longer has the attempt.
func (g *tracked) sinceEndOf(attempt int, now time.Time) time.Duration {
	for _, a := range g.Attempts() {
		if a.N == attempt {
			return max(0, now.Sub(time.UnixMilli(a.Ended)))
		}
	}
	return 0
}

// abandonLocalSave drops a local save. It records a checkpoint error only if the gang was going to resume from that save.
func (m *Manager) abandonLocalSave(g *tracked, save gang.LocalSave, why string) {
	m.step.Log("giving up a local save", "gang", g.ID(), "attempt", save.Attempt, "why", why)
	needed := g.LocalSaves()[0].Is(save.Saved) && g.State() != gang.Running
	m.gangs.DropLocalSaves(g.Gang, func(l gang.LocalSave) bool { return l.Is(save.Saved) })
	if needed {
		m.recordFallback(g.Gang, save.Saved, why)
	}
	m.handleUploadEnded(g)
}

func (m *Manager) handleUploadEnded(g *tracked) {
	m.step.Gangs.Wake(g.ID()) // the gang's periodic checkpoints were waiting for the upload
	m.step.Notify(g.ID())
	m.queue.ReportCheckpointChange(g.Gang)
	m.ReportToEngine(g.Gang)
}

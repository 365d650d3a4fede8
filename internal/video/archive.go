package video

import "time"

const (
	// deletedKeyTTL is how long a deleted video's idempotency key stays reserved after the video has ended.
	deletedKeyTTL = 24 * time.Hour
	// maxArchiveBacklog limits the videos that wait for an unavailable archive. Beyond it, new videos are refused.
	// maxArchiving limits the concurrent writes to the archive.
	maxArchiveBacklog = 10_000
	maxArchiving      = 64
	// maxDeleted limits the deleted videos that stay in Consul to reserve their idempotency keys. The archive holds
	// the keys of older ones.
	maxDeleted = 20_000
)

var deletedByUser = &Failure{CodeCancelled, "the video was deleted"}

// delete handles a request to delete a video. An unfinished video is cancelled first. If a publication is in flight,
// it completes, and the files are then removed.
func (m *StateMachine) delete(in Delete) {
	m.redactEvents(in.ID)
	v := m.videos[in.ID]
	if v == nil || v.rec.Deleted {
		m.emit(Response{ReplyID: in.ReplyID, Err: notFound("delete", in.ID)})
		return
	}
	if v.rec.State.Terminal() {
		m.ended.remove(v.rec.Ended, v.rec.Seq)
	}
	v.rec.Deleted = true
	v.retryAt = 0
	m.markDirty(v)
	m.notifyWatchers(v)
	if v.rec.State.Terminal() {
		m.retire(v)
	}
	m.abort(v, Cancelled, deletedByUser)
	m.startNextTask(v)
	m.emit(Response{ReplyID: in.ReplyID, Video: v.view()})
}

// retire adds a finished video to the ended or the deleted queue. For a deleted video, it also drops the user's
// content from the record, and clears Erased so that cleanUp removes any retained files and archived copy.
func (m *StateMachine) retire(v *entry) {
	r := &v.rec
	if !r.Deleted {
		m.ended.add(r.Ended, r.Seq, v)
		return
	}
	m.deleted.add(r.Ended, r.Seq, v)
	if m.bySum[r.Sum] == v {
		delete(m.bySum, r.Sum)
	}
	r.Sum = "" // anyone who guessed the prompt could confirm it with the sum
	r.Failure = r.Failure.redacted()
	r.Request = Request{Image: r.Request.Image, Images: r.Request.Images}
	r.Plan.Gang.Params = nil
	r.Plan.Inputs = nil
	r.Verdicts = nil
	r.WebhookSecret = ""
	r.Erased = false
}

// keyExpiry returns when a deleted video's idempotency key can be reused, or 0 if the video is not deleted.
func (r *Record) keyExpiry() int64 {
	if !r.Deleted {
		return 0
	}
	return r.Ended + deletedKeyTTL.Milliseconds()
}

// cleanUp takes the next cleanup step for a finished video. It erases the files unless they are still retained, and
// purges a deleted video once its idempotency key has expired.
func (m *StateMachine) cleanUp(v *entry) {
	r := &v.rec
	switch {
	case r.Files != nil && !r.Deleted && (r.Expires == 0 || m.millis() < r.Expires):
	case !r.Erased && (r.Deleted || r.Submitted || len(r.Request.StoredImages()) > 0):
		v.erasingDeleted = r.Deleted
		m.startTask(v, Erase{r.ID, r.logsToRemove()})
	case !r.Erased:
		r.Erased = true
		m.markDirty(v)
	case r.Deleted && m.millis() >= r.keyExpiry():
		m.purge(v)
	}
}

func (m *StateMachine) handleErased(in Erased) {
	v := m.videos[in.ID]
	if v == nil || !v.rec.State.Terminal() {
		return
	}
	v.taskPending = false
	if in.Err != nil {
		m.retryTask(v, "failed to remove its files", 0, in.Err)
		return
	}
	if v.rec.Deleted && !v.erasingDeleted { // it was deleted during the Erase, so its logs and gang remain
		m.startNextTask(v)
		return
	}
	v.rec.Erased = true
	v.rec.Files = nil
	if v.rec.Deleted {
		v.rec.Request.Image = nil
		v.rec.Request.Images = nil
	}
	m.markDirty(v)
	m.notifyWatchers(v)
}

// archiveOld archives the oldest finished videos in excess of MaxEnded. It takes them only from tenants that have
// more than an equal share. Otherwise, a tenant that keeps creating and cancelling videos would push the videos of
// all others out of Consul. Videos that still need cleanup are skipped.
func (m *StateMachine) archiveOld() {
	limit := max(1, m.cfg.MaxEnded)
	excess := m.ended.size() - limit
	inFlight := 0
	if excess <= 0 {
		return
	}
	counts := make(map[*tenant]int)
	m.ended.tree.Scan(func(item timer[*entry]) bool {
		counts[item.value.tenant]++
		return true
	})
	share := limit / len(counts)
	m.ended.tree.Scan(func(item timer[*entry]) bool {
		if excess == 0 || inFlight == maxArchiving {
			return false
		}
		v := item.value
		if counts[v.tenant] <= share {
			return true
		}
		counts[v.tenant]--
		excess--
		switch {
		case v.taskPending:
			inFlight++
		case m.millis() >= v.retryAt && (v.rec.Files != nil || v.rec.Erased):
			inFlight++
			m.startTask(v, Archive{v.rec})
		}
		return true
	})
}

// archiveDeleted moves the idempotency keys of the oldest deleted videos to the archive, if there are too many.
func (m *StateMachine) archiveDeleted() {
	for i := range min(m.deleted.size()-maxDeleted, maxArchiving) {
		item, _ := m.deleted.tree.GetAt(i)
		if v := item.value; v.rec.Erased && !v.taskPending && m.millis() >= v.retryAt {
			m.startTask(v, Archive{v.rec})
		}
	}
}

func (m *StateMachine) handleArchived(in Archived) {
	v := m.videos[in.ID]
	if v == nil || !v.rec.State.Terminal() {
		return
	}
	v.taskPending = false
	m.archiveUnavailable = in.Err != nil
	switch {
	case v.rec.Deleted && !v.rec.Erased: // it was deleted while it was being archived
		m.startNextTask(v)
	case in.Err != nil:
		m.retryTask(v, "failed to archive it", 0, in.Err)
	case v.rec.Deleted:
		m.recentlyArchived[v.rec.ID] = m.millis()
		m.purge(v)
		m.archiveDeleted()
	default:
		m.recentlyArchived[v.rec.ID] = m.millis()
		m.remove(v)
	}
}

// purge removes the record and the last traces of a deleted video.
func (m *StateMachine) purge(v *entry) {
	m.emit(Purge{v.rec.ID, v.rec.logsToRemove()})
	m.remove(v)
}

// remove deletes a finished video from Consul and from all indexes.
func (m *StateMachine) remove(v *entry) {
	r := &v.rec
	v.removed = true
	m.markDirty(v)
	m.scheduleWakeup(v, 0)
	m.ended.remove(r.Ended, r.Seq)
	m.deleted.remove(r.Ended, r.Seq)
	m.bySeq.Delete(r.Seq)
	v.tenant.videos.Delete(r.Seq)
	delete(m.videos, r.ID)
	if m.bySum[r.Sum] == v {
		delete(m.bySum, r.Sum)
	}
}

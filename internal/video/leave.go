package video

import "time"

const (
	// deletedKeyTTL is how long a deleted video's idempotency key stays reserved after the video has ended.
	keyKept = 24 * time.Hour
	// maxArchiveBacklog limits the videos that wait for an unavailable archive. Beyond it, new videos are refused.
	// maxArchiving limits the concurrent writes to the archive.
	maxLeaving   = 10_000
	maxArchiving = 64
	// maxDeleted limits the deleted videos that stay in Consul to reserve their idempotency keys. The archive holds
	// the keys of older ones.
	maxDeleted = 20_000
)

var deletedByUser = &Failure{CodeCancelled, "the video was deleted"}

// delete handles a request to delete a video. An unfinished video is cancelled first. If a publication is in flight,
// it completes, and the files are then removed.
func (d *Desk) delete(in Delete) {
	d.redactEvents(in.ID)
	v := d.videos[in.ID]
	if v == nil || v.rec.Deleted {
		d.act(Answer{Reply: in.Reply, Err: notFound("delete", in.ID)})
		return
	}
	if v.rec.State.Terminal() {
		d.ended.drop(v.rec.Ended, v.rec.Seq)
	}
	v.rec.Deleted = true
	v.again = 0
	d.touch(v)
	d.changed(v)
	if v.rec.State.Terminal() {
		d.leave(v)
	}
	d.end(v, Cancelled, deletedByUser)
	d.pursue(v)
	d.act(Answer{Reply: in.Reply, Video: v.view()})
}

// retire adds a finished video to the ended or the deleted queue. For a deleted video, it also drops the user's
// content from the record, and clears Erased so that cleanUp removes any retained files and archived copy.
func (d *Desk) leave(v *entry) {
	r := &v.rec
	if !r.Deleted {
		d.ended.add(r.Ended, r.Seq, v)
		return
	}
	d.deleted.add(r.Ended, r.Seq, v)
	if d.bySum[r.Sum] == v {
		delete(d.bySum, r.Sum)
	}
	r.Sum = ""
	r.Failure = r.Failure.redacted() // the sum would confirm a guessed prompt
	r.Request = Request{Image: r.Request.Image, Images: r.Request.Images}
	r.Plan.Gang.Params = nil
	r.Plan.Inputs = nil
	r.Verdicts = nil
	r.WebhookSecret = ""
	r.Erased = false
}

// keyExpiry returns when a deleted video's idempotency key can be reused, or 0 if the video is not deleted.
func (r *Record) keyFree() int64 {
	if !r.Deleted {
		return 0
	}
	return r.Ended + keyKept.Milliseconds()
}

// cleanUp takes the next cleanup step for a finished video. It erases the files unless they are still retained, and
// purges a deleted video once its idempotency key has expired.
func (d *Desk) clearUp(v *entry) {
	r := &v.rec
	switch {
	case r.Files != nil && !r.Deleted && (r.Expires == 0 || d.millis() < r.Expires):
	case !r.Erased && (r.Deleted || r.Submitted || len(r.Request.StoredImages()) > 0):
		v.erasingDeleted = r.Deleted
		d.do(v, Erase{r.ID, r.logsToRemove()})
	case !r.Erased:
		r.Erased = true
		d.touch(v)
	case r.Deleted && d.millis() >= r.keyFree():
		d.forget(v)
	}
}

func (d *Desk) erased(in Erased) {
	v := d.videos[in.ID]
	if v == nil || !v.rec.State.Terminal() {
		return
	}
	v.task = false
	if in.Err != nil {
		d.failedTask(v, "failed to remove its files", 0, in.Err)
		return
	}
	if v.rec.Deleted && !v.erasingDeleted { // deleted meanwhile, so its logs and gang remain
		d.pursue(v)
		return
	}
	v.rec.Erased = true
	v.rec.Files = nil
	if v.rec.Deleted {
		v.rec.Request.Image = nil
		v.rec.Request.Images = nil
	}
	d.touch(v)
	d.changed(v)
}

// archiveOld archives the oldest finished videos in excess of MaxEnded. It takes them only from tenants that have
// more than an equal share. Otherwise, a tenant that keeps creating and cancelling videos would push the videos of
// all others out of Consul. Videos that still need cleanup are skipped.
func (d *Desk) archiveOld() {
	most := max(1, d.cfg.MaxEnded)
	excess := d.ended.size() - most
	underWay := 0
	if excess <= 0 {
		return
	}
	has := make(map[*tenant]int)
	d.ended.tree.Scan(func(s slot[*entry]) bool {
		has[s.of.tenant]++
		return true
	})
	part := most / len(has)
	d.ended.tree.Scan(func(s slot[*entry]) bool {
		if excess == 0 || underWay == maxArchiving {
			return false
		}
		v := s.of
		if has[v.tenant] <= part {
			return true
		}
		has[v.tenant]--
		excess--
		switch {
		case v.task:
			underWay++
		case d.millis() >= v.again && (v.rec.Files != nil || v.rec.Erased):
			underWay++
			d.do(v, Archive{v.rec})
		}
		return true
	})
}

// archiveDeleted moves the idempotency keys of the oldest deleted videos to the archive, if there are too many.
func (d *Desk) archiveDeleted() {
	for i := range min(d.deleted.size()-maxDeleted, maxArchiving) {
		s, _ := d.deleted.tree.GetAt(i)
		if v := s.of; v.rec.Erased && !v.task && d.millis() >= v.again {
			d.do(v, Archive{v.rec})
		}
	}
}

func (d *Desk) archived(in Archived) {
	v := d.videos[in.ID]
	if v == nil || !v.rec.State.Terminal() {
		return
	}
	v.task = false
	d.archiveAway = in.Err != nil
	switch {
	case v.rec.Deleted && !v.rec.Erased: // deleted meanwhile
		d.pursue(v)
	case in.Err != nil:
		d.failedTask(v, "failed to archive it", 0, in.Err)
	case v.rec.Deleted:
		d.left[v.rec.ID] = d.millis()
		d.forget(v)
		d.archiveDeleted()
	default:
		d.left[v.rec.ID] = d.millis()
		d.remove(v)
	}
}

// purge removes the record and the last traces of a deleted video.
func (d *Desk) forget(v *entry) {
	d.act(Forget{v.rec.ID, v.rec.logsToRemove()})
	d.remove(v)
}

// remove deletes a finished video from Consul and from all indexes.
func (d *Desk) remove(v *entry) {
	r := &v.rec
	v.gone = true
	d.touch(v)
	d.wake(v, 0)
	d.ended.drop(r.Ended, r.Seq)
	d.deleted.drop(r.Ended, r.Seq)
	d.bySeq.Delete(r.Seq)
	v.tenant.videos.Delete(r.Seq)
	delete(d.videos, r.ID)
	if d.bySum[r.Sum] == v {
		delete(d.bySum, r.Sum)
	}
}

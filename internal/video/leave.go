package video

import "time"

const (
	// keyKept is how long after its end the key of a video that was deleted stays taken.
	keyKept = 24 * time.Hour
	// maxLeaving bounds the videos that wait for an archive that is away: no others are accepted
	// then. maxArchiving of them are on their way at one time.
	maxLeaving   = 10_000
	maxArchiving = 64
	// maxDeleted videos stay in Consul to keep their keys taken. The archive keeps the keys of older ones.
	maxDeleted = 20_000
)

var deletedByUser = &Failure{CodeCancelled, "the video was deleted"}

// delete has a video forgotten. One that is not done is cancelled first; what is being published
// ends, and is removed again.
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

// leave puts a video among those that have ended. Of one that was deleted goes what its user wrote,
// and its files do, also those that were kept, and what the archive has.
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

// keyFree is when the key of a video that was deleted can be used again; 0 where it was not.
func (r *Record) keyFree() int64 {
	if !r.Deleted {
		return 0
	}
	return r.Ended + keyKept.Milliseconds()
}

// clearUp removes what is not to be there any more of a video that has ended.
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

// archiveOld has the oldest leave Consul that are too many, of tenants that have more than their part: else
// one that asks and cancels without end would empty the lists of all others. Those stay that are to be
// cleared up.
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

// forget ends all that is known of a video that was deleted.
func (d *Desk) forget(v *entry) {
	d.act(Forget{v.rec.ID, v.rec.logsToRemove()})
	d.remove(v)
}

// remove takes a video that has ended from Consul.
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

package video

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/gangd/gangd/internal/gang"
)

// ErrKeyTaken means that an idempotency key belongs to a different request, or to a deleted video.
var ErrKeyTaken = errors.New("the idempotency key is already used")

// ErrEnded means that it is too late to cancel a video.
var ErrEnded = errors.New("the video has already finished")

// ErrNotModerated means that moderation could not produce a verdict.
var ErrNotModerated = errors.New("moderation is unavailable")

// create accepts a new video, or responds with the existing one if the request is a replay.
func (d *Desk) create(in Create) {
	a := Answer{Reply: in.Reply}
	v, err := d.before(in)
	switch {
	case err != nil:
		a.Err = fmt.Errorf("create video: %w", err)
	case v != nil:
		a.Video = v.view()
		a.Replayed = true
	default:
		a.Err = d.room(&in)
		if a.Err == nil {
			in.Record.NoReplay = d.othersMayRetry(in)
			a.Video = d.accept(in.Record).view()
		} else if in.Keyless {
			d.noteRefusal(&in)
		}
	}
	a.Allowance = d.known(in.Record.Tenant).allowance(d.now)
	d.act(a)
}

// accept adds a new video in the Queued state, and admits it immediately if its tenant has a free slot.
func (d *Desk) accept(r Record) *entry {
	r.Version = gang.SchemaVersion
	r.State = Queued
	r.Seq = d.nextSeq()
	r.Accepted = d.millis()
	r.Entered = d.millis()
	v := &entry{rec: r, isNew: true}
	d.insert(v)
	d.touch(v)
	if v.tenant.waiting.Len() == 1 {
		d.admitFirst(v.tenant)
	}
	return v
}

// findReplay returns the video that an earlier copy of the request created, or nil if the request is new.
func (d *Desk) before(in Create) (*entry, error) {
	v := d.videos[in.Record.ID]
	if v == nil && in.Again {
		v = d.retried(&in)
	}
	switch {
	case v == nil && d.left[in.Record.ID] != 0:
		return nil, fmt.Errorf("the video with this idempotency key is being archived: %w", gang.ErrNotNow)
	case v == nil:
		return nil, nil
	case v.rec.Deleted:
		return nil, fmt.Errorf("%w by a deleted video: use a new key for each video", ErrKeyTaken)
	case v.rec.Sum != in.Record.Sum:
		return nil, fmt.Errorf("%w by another request: use a new key for each video", ErrKeyTaken)
	}
	return v, nil
}

// checkLimits returns an error if the tenant or the service cannot accept another video.
func (d *Desk) room(in *Create) error {
	switch {
	case in.OverBudget != "":
		return &LimitError{Quota: true, Reason: in.OverBudget}
	case d.live >= d.cfg.MaxLive:
		return fmt.Errorf("create video: %d videos are unfinished; the limit is %d: %w", d.live, d.cfg.MaxLive, gang.ErrOverloaded)
	case d.archiveAway && d.ended.size() > d.cfg.MaxEnded+maxLeaving:
		return fmt.Errorf("create video: %d videos are waiting for the archive, which is unavailable: %w", d.ended.size()-d.cfg.MaxEnded, gang.ErrOverloaded)
	case d.deleted.size() > maxDeleted+maxLeaving:
		return fmt.Errorf("create video: %d deleted videos are waiting for the archive: %w", d.deleted.size()-maxDeleted, gang.ErrOverloaded)
	}
	return d.tenant(in.Record.Tenant).admit(&in.Record.Plan, d.now)
}

// nextSeq returns a sequence number greater than all earlier ones, even if the clock was set back.
func (d *Desk) nextSeq() uint64 {
	d.seq = max(d.seq+1, uint64(d.now.UnixMicro()))
	return d.seq
}

func (d *Desk) cancel(in Cancel) {
	v := d.videos[in.ID]
	switch {
	case v == nil || v.rec.Deleted:
		d.act(Answer{Reply: in.Reply, Err: notFound("cancel", in.ID)})
	case v.rec.State == Cancelled || v.rec.Target == Cancelled:
		d.act(Answer{Reply: in.Reply, Video: v.view(), Replayed: true})
	case v.rec.State.Terminal() || v.rec.State == Publishing || v.rec.Target != "":
		d.act(Answer{Reply: in.Reply, Video: v.view(), Err: fmt.Errorf("cancel video %s, which is %s: %w", in.ID, cmp.Or(v.rec.Target, v.rec.State), ErrEnded)})
	default:
		d.end(v, Cancelled, &Failure{CodeCancelled, "the video was cancelled"})
		d.act(Answer{Reply: in.Reply, Video: v.view()})
	}
}

// abort ends a video that was cancelled or has expired: immediately, or once its gang has stopped if it may have one.
// It does nothing to a video that is publishing or finished.
func (d *Desk) end(v *entry, to State, why *Failure) {
	switch v.rec.State {
	case Queued, Moderating, Validating:
		d.finish(v, to, why)
	case Scheduled, Running:
		if v.rec.Target != "" {
			return
		}
		v.rec.Target = to
		v.rec.Failure = why
		v.again = 0
		d.touch(v)
		d.changed(v)
		d.pursue(v)
	}
}

// ErrStoreOutage is wrapped if a review failed because of the blob store, and not of the classifier.
var ErrStoreOutage = errors.New("the blob store is unavailable")

func (d *Desk) reviewed(in Reviewed) {
	v := d.done(in.ID, Moderating)
	if v == nil {
		return
	}
	if errors.Is(in.Err, ErrStoreOutage) {
		d.notStored(v, "failed to read its image", in.Err)
		return
	}
	if in.Err != nil {
		d.notModerated(v, in.Err)
		return
	}
	v.rec.Verdicts = append(v.rec.Verdicts, in.Verdict)
	switch {
	case in.Verdict.Flagged && in.Verdict.Image:
		d.finish(v, Rejected, &Failure{CodeInputImage, "the image was rejected by moderation"})
	case in.Verdict.Flagged:
		d.finish(v, Rejected, &Failure{CodeInputText, "the prompt was rejected by moderation"})
	case d.move(v, Scheduled):
		v.rec.Submitted = true
		d.pursue(v)
	}
}

func (d *Desk) notModerated(v *entry, err error) {
	if !d.failedTask(v, "moderation is unavailable", d.cfg.ModerationWait, err) {
		d.finish(v, Failed, &Failure{CodeNotModerated, fmt.Sprintf("moderation did not respond within %s (moderation_wait): %v", d.cfg.ModerationWait, err)})
	}
}

func (d *Desk) started(in Started) {
	v := d.done(in.ID, Scheduled)
	if v == nil {
		return
	}
	var refused *gang.RefusedError
	switch {
	case in.Err == nil:
		v.setThere(true)
		d.pursue(v) // it may have been cancelled
	case errors.As(in.Err, &refused):
		d.stoppedAs(v, Failed, CodeRefused, refused.Error())
	default:
		d.failedTask(v, "failed to submit its gang", 0, in.Err)
	}
}

func (d *Desk) stopped(in Stopped) {
	v := d.videos[in.ID]
	if v == nil || v.rec.Target == "" {
		return
	}
	switch {
	case in.Err == nil || errors.Is(in.Err, gang.ErrTerminal):
		// The task stays pending until GangUpdated reports that the gang has ended.
	case errors.Is(in.Err, gang.ErrNotFound):
		d.finish(v, v.rec.Target, v.rec.Failure)
	default:
		v.task = false
		d.failedTask(v, "failed to cancel its gang", 0, in.Err)
	}
}

// handleGangUpdated brings a video's state, progress and GPU time in line with its gang.
func (d *Desk) gangSeen(in GangSeen) {
	v := d.videos[in.ID]
	if v == nil {
		return
	}
	g := &in.Status
	d.use(v, g.GPUMillis)
	if v.rec.State != Scheduled && v.rec.State != Running {
		return
	}
	v.setThere(true)
	if v.rec.Attempt != g.Attempt {
		v.rec.Attempt = g.Attempt
		d.touch(v)
	}
	switch g.State {
	case gang.Queued, gang.Reserved, gang.Launching:
		if v.rec.State == Running {
			v.step = 0
			v.steps = 0
			d.move(v, Scheduled)
		}
	case gang.Running, gang.Finishing:
		if d.run(v) {
			d.follow(v, g.Progress)
		}
	case gang.Succeeded:
		v.steps = cmp.Or(v.steps, v.rec.Plan.Steps) // the last reports may have been missed
		v.step = v.steps
		d.made(v, g)
	case gang.Cancelled:
		d.stoppedAs(v, Cancelled, CodeCancelled, "the video's gang was cancelled")
	case gang.Failed:
		code := CodeGeneration
		if g.Failures > v.rec.Plan.Gang.InfraRetries {
			code = CodeInfrastructure
		}
		d.stoppedAs(v, Failed, code, g.Why)
	}
}

// handleGangMissing submits or stops the gang again. Either Consul was restored from a backup or the observation is
// stale, and the result of that action settles which.
func (d *Desk) gangGone(in GangGone) {
	v := d.videos[in.ID]
	if v == nil || !v.there || v.rec.State != Scheduled && v.rec.State != Running {
		return
	}
	if v.rec.State == Running && !d.move(v, Scheduled) {
		return
	}
	v.setThere(false)
	v.task = false
	d.pursue(v)
}

// finishAfterGang finishes a video whose gang has ended or was refused. A pending cancellation or expiry takes
// precedence over the given outcome.
func (d *Desk) stoppedAs(v *entry, to State, code, message string) {
	if v.rec.Target != "" {
		d.finish(v, v.rec.Target, v.rec.Failure)
		return
	}
	d.finish(v, to, &Failure{code, cmp.Or(message, "the video's gang ended without a reason")})
}

// recordGPUTime adds the gang's new GPU time to the video and to its tenant's usage. More GPU time can be reported
// after the gang has ended.
func (d *Desk) use(v *entry, gpuMillis int64) {
	more := gpuMillis - v.rec.GPUMillis
	if more <= 0 {
		return
	}
	lives := !v.rec.State.Terminal()
	if lives {
		d.count(v, -1)
	}
	v.rec.GPUMillis = gpuMillis
	if lives {
		d.count(v, 1)
	}
	today := v.tenant.on(DayOf(d.now))
	today.GPUMillis += more
	d.touch(v)
	d.touch(today)
}

// markRunning moves a video to Running if it is not there yet, and reports whether it is running. The first start
// queues the in-progress event.
func (d *Desk) run(v *entry) bool {
	if v.rec.State == Running {
		return true
	}
	if !d.move(v, Running) {
		return false
	}
	if v.rec.Started == 0 {
		v.rec.Started = d.millis()
		d.tell(v, EventInProgress)
	}
	return true
}

// updateProgress records the gang's progress, and notifies watchers.
func (d *Desk) follow(v *entry, p *gang.Progress) {
	if p == nil || p.Step == v.step && p.Steps == v.steps {
		return
	}
	v.step = p.Step
	v.steps = p.Steps
	if p.Steps > 0 {
		// The percentages above renderedPercent are reserved for validation and publication.
		percent := int(mostByGang*min(1, float64(p.Step)/float64(p.Steps))) / progressPart * progressPart
		if percent > v.rec.Progress && d.millis()-v.wrote >= progressEvery.Milliseconds() {
			v.rec.Progress = percent
			d.touch(v)
		}
	}
	d.changed(v)
}

// renderedPercent is a video's progress when its gang has finished.
const mostByGang = 95

// handleGangSuccess starts validating the output of a gang that has succeeded.
func (d *Desk) made(v *entry, g *gang.Status) {
	switch {
	case v.rec.Target != "":
		d.finish(v, v.rec.Target, v.rec.Failure)
	case g.Artifact == nil:
		d.finish(v, Failed, &Failure{CodeInvalidOutput, "the model produced no output"})
	case d.run(v) && d.move(v, Validating):
		v.rec.Files = &Files{Video: *g.Artifact, Thumbnail: g.Thumbnail}
		v.rec.Progress = max(v.rec.Progress, mostByGang)
		v.rec.Warnings = warningsOf(g)
		if len(g.Members) > 0 {
			v.node = g.Members[0].Node
		}
		d.pursue(v)
	}
}

func (d *Desk) inspected(in Inspected) {
	v := d.done(in.ID, Validating)
	if v == nil {
		return
	}
	switch {
	case errors.Is(in.Err, ErrNotModerated):
		d.notModerated(v, in.Err)
		return
	case in.Err != nil:
		d.notStored(v, "failed to inspect the output", in.Err)
		return
	case in.Verdict.At != 0:
		v.rec.Verdicts = append(v.rec.Verdicts, in.Verdict)
	}
	switch {
	case in.Verdict.Flagged:
		d.finish(v, Rejected, &Failure{CodeOutputFrames, "the output was rejected by moderation"})
	case in.Failure != nil:
		d.finish(v, Failed, in.Failure)
	case d.move(v, Publishing):
		v.rec.Files = &in.Files
		v.rec.Warnings = in.Warnings
		d.pursue(v)
	}
}

func (d *Desk) notStored(v *entry, what string, err error) {
	if !d.failedTask(v, what, storageWait, err) {
		d.finish(v, Failed, &Failure{CodeStorage, fmt.Sprintf("%s: %v", what, err)})
	}
}

func (d *Desk) published(in Published) {
	switch v := d.done(in.ID, Publishing); {
	case v == nil:
	case in.Err != nil:
		d.notStored(v, "failed to publish it", in.Err)
	default:
		d.finish(v, Succeeded, nil)
	}
}

// finish moves a video to a terminal state. The charge, the usage counters and the webhook events are written in the
// same transaction.
func (d *Desk) finish(v *entry, to State, why *Failure) {
	// Validation can be wrong or unavailable, so operators can still fetch an output that failed it.
	keepsFiles := to == Succeeded || to == Failed && v.rec.State == Validating
	if !d.move(v, to) {
		return
	}
	r := &v.rec
	today := v.tenant.on(DayOf(d.now))
	r.Target = ""
	r.Failure = nil
	r.Ended = d.millis()
	if why != nil {
		r.Failure = &Failure{why.Code, bounded(why.Message)}
	}
	d.logFailure(r)
	if !keepsFiles {
		r.Files = nil
	} else if d.cfg.Keep > 0 {
		r.Expires = d.now.Add(d.cfg.Keep).UnixMilli()
	}
	event := EventFailed
	if to == Succeeded {
		event = EventCompleted
		r.Progress = 100
		today.Videos++
	} else {
		today.Others++
	}
	r.Cost = d.charge(r)
	today.Cost += r.Cost
	d.touch(today)
	d.tell(v, event)
	d.leave(v)
	d.pursue(v)
}

// charge returns the cost of a finished video: the quoted price if it succeeded, or the completed part of that if it
// was cancelled and ChargeCancelled is set.
func (d *Desk) charge(r *Record) Money {
	switch {
	case r.State == Succeeded:
		return r.Plan.Cost
	case r.State == Cancelled && d.cfg.ChargeCancelled:
		return r.Plan.Cost.times(float64(r.Progress) / 100)
	}
	return 0
}

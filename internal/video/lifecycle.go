package video

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// ErrKeyTaken means that an idempotency key belongs to a different request, or to a deleted video.
var ErrKeyTaken = errors.New("the idempotency key is already used")

// ErrEnded means that it is too late to cancel a video.
var ErrEnded = errors.New("the video has already finished")

// ErrNotModerated means that moderation could not produce a verdict.
var ErrNotModerated = errors.New("moderation is unavailable")

// create accepts a new video, or responds with the existing one if the request is a replay.
func (m *StateMachine) create(in Create) {
	resp := Response{ReplyID: in.ReplyID}
	v, err := m.findReplay(in)
	switch {
	case err != nil:
		resp.Err = fmt.Errorf("create video: %w", err)
	case v != nil:
		resp.Video = v.view()
		resp.Replayed = true
	default:
		resp.Err = m.checkLimits(&in)
		if resp.Err == nil {
			in.Record.NoReplay = m.othersMayRetry(in)
			resp.Video = m.accept(in.Record).view()
		} else if in.Keyless {
			m.recordRefusal(&in)
		}
	}
	resp.Allowance = m.peekTenant(in.Record.Tenant).allowance(m.now)
	m.emit(resp)
}

// accept adds a new video in the Queued state, and admits it immediately if its tenant has a free slot.
func (m *StateMachine) accept(r Record) *entry {
	r.Version = gang.SchemaVersion
	r.State = Queued
	r.Seq = m.nextSeq()
	r.Accepted = m.millis()
	r.Entered = m.millis()
	v := &entry{rec: r, isNew: true}
	m.insert(v)
	m.markDirty(v)
	m.beginTrial(&v.rec)
	if v.tenant.queued.Len() == 1 {
		m.admitFirst(v.tenant)
	}
	return v
}

// findReplay returns the video that an earlier copy of the request created, or nil if the request is new.
func (m *StateMachine) findReplay(in Create) (*entry, error) {
	v := m.videos[in.Record.ID]
	if v == nil && in.Retry {
		v = m.findRetried(&in)
	}
	switch {
	case v == nil && m.recentlyArchived[in.Record.ID] != 0:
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
func (m *StateMachine) checkLimits(in *Create) error {
	switch {
	case in.OverBudget != "":
		return &LimitError{Quota: true, Reason: in.OverBudget}
	case m.liveCount >= m.cfg.MaxLive:
		return fmt.Errorf("create video: %d videos are unfinished; the limit is %d: %w", m.liveCount, m.cfg.MaxLive, gang.ErrOverloaded)
	case m.archiveUnavailable && m.ended.size() > m.cfg.MaxEnded+maxArchiveBacklog:
		return fmt.Errorf("create video: %d videos are waiting for the archive, which is unavailable: %w", m.ended.size()-m.cfg.MaxEnded, gang.ErrOverloaded)
	case m.deleted.size() > maxDeleted+maxArchiveBacklog:
		return fmt.Errorf("create video: %d deleted videos are waiting for the archive: %w", m.deleted.size()-maxDeleted, gang.ErrOverloaded)
	case in.Record.Rollout != nil && in.Record.Rollout.Test:
		return nil // tenant limits are meant for customers
	}
	return m.tenant(in.Record.Tenant).admit(&in.Record.Plan, m.now)
}

// nextSeq returns a sequence number greater than all earlier ones, even if the clock was set back.
func (m *StateMachine) nextSeq() uint64 {
	m.seq = max(m.seq+1, uint64(m.now.UnixMicro()))
	return m.seq
}

func (m *StateMachine) cancel(in Cancel) {
	v := m.videos[in.ID]
	switch {
	case v == nil || v.rec.Deleted:
		m.emit(Response{ReplyID: in.ReplyID, Err: notFound("cancel", in.ID)})
	case v.rec.State == Cancelled || v.rec.Target == Cancelled:
		m.emit(Response{ReplyID: in.ReplyID, Video: v.view(), Replayed: true})
	case v.rec.State.Terminal() || v.rec.State == Publishing || v.rec.Target != "":
		m.emit(Response{ReplyID: in.ReplyID, Video: v.view(), Err: fmt.Errorf("cancel video %s, which is %s: %w", in.ID, cmp.Or(v.rec.Target, v.rec.State), ErrEnded)})
	default:
		m.abort(v, Cancelled, &Failure{CodeCancelled, "the video was cancelled"})
		m.emit(Response{ReplyID: in.ReplyID, Video: v.view()})
	}
}

// abort ends a video that was cancelled or has expired: immediately, or once its gang has stopped if it may have one.
// It does nothing to a video that is publishing or finished.
func (m *StateMachine) abort(v *entry, to State, why *Failure) {
	switch v.rec.State {
	case Queued, Moderating, Validating:
		m.finish(v, to, why)
	case Scheduled, Running:
		if v.rec.Target != "" {
			return
		}
		v.rec.Target = to
		v.rec.Failure = why
		v.retryAt = 0
		m.markDirty(v)
		m.notifyWatchers(v)
		m.startNextTask(v)
	}
}

// ErrStoreOutage means that a review failed because of the blob store, and not because of the classifier.
var ErrStoreOutage = errors.New("the blob store is unavailable")

func (m *StateMachine) handleReviewed(in Reviewed) {
	v := m.completeTask(in.ID, Moderating)
	if v == nil {
		return
	}
	if errors.Is(in.Err, ErrStoreOutage) {
		m.retryStorage(v, "failed to read its image", in.Err)
		return
	}
	if in.Err != nil {
		m.retryModeration(v, in.Err)
		return
	}
	v.rec.Verdicts = append(v.rec.Verdicts, in.Verdict)
	switch {
	case in.Verdict.Flagged && in.Verdict.Image:
		m.finish(v, Rejected, &Failure{CodeInputImage, "the image was rejected by moderation"})
	case in.Verdict.Flagged:
		m.finish(v, Rejected, &Failure{CodeInputText, "the prompt was rejected by moderation"})
	case m.transition(v, Scheduled):
		v.rec.Submitted = true
		m.avoidSuspectNode(&v.rec)
		m.startNextTask(v)
	}
}

// retryModeration schedules another attempt at moderation, or fails the video once ModerationWait has passed.
func (m *StateMachine) retryModeration(v *entry, err error) {
	if !m.retryTask(v, "moderation is unavailable", m.cfg.ModerationWait, err) {
		m.finish(v, Failed, &Failure{CodeNotModerated, fmt.Sprintf("moderation did not respond within %s (moderation_wait): %v", m.cfg.ModerationWait, err)})
	}
}

// videoOfGang returns a video if the given gang is its current one. Otherwise, it returns nil.
func (m *StateMachine) videoOfGang(id ID, gangID gang.ID) *entry {
	if v := m.videos[id]; v != nil && v.rec.GangID() == gangID {
		return v
	}
	return nil
}

func (m *StateMachine) handleStarted(in Started) {
	if m.videoOfGang(in.ID, in.Gang) == nil {
		return
	}
	v := m.completeTask(in.ID, Scheduled)
	if v == nil {
		return
	}
	var refused *gang.RefusedError
	switch {
	case in.Err == nil:
		v.setGangExists(true)
		m.startNextTask(v) // stops the gang if the video was cancelled meanwhile
	case errors.As(in.Err, &refused):
		m.finishAfterGang(v, Failed, CodeRefused, refused.Error())
	default:
		m.retryTask(v, "failed to submit its gang", 0, in.Err)
	}
}

func (m *StateMachine) handleStopped(in Stopped) {
	v := m.videoOfGang(in.ID, in.Gang)
	if v == nil || v.rec.Target == "" && !v.rec.withdrawn() {
		return
	}
	switch {
	case in.Err == nil || errors.Is(in.Err, gang.ErrTerminal):
		// The task stays pending until GangUpdated reports that the gang has ended.
	case errors.Is(in.Err, gang.ErrNotFound):
		m.finishAfterGang(v, Cancelled, CodeCancelled, "")
	default:
		v.taskPending = false
		m.retryTask(v, "failed to cancel its gang", 0, in.Err)
	}
}

// handleGangUpdated brings a video's state, progress and GPU time in line with its gang.
func (m *StateMachine) handleGangUpdated(in GangUpdated) {
	v := m.videos[in.ID]
	if v == nil {
		return
	}
	g := &in.Status
	m.recordGPUTime(v, g)
	if g.ID != v.rec.GangID() || v.rec.State != Scheduled && v.rec.State != Running {
		return
	}
	if g.State.Terminal() {
		m.recordRender(v, g)
	}
	v.setGangExists(true)
	if v.rec.Attempt != g.Attempt {
		v.rec.Attempt = g.Attempt
		m.markDirty(v)
	}
	switch g.State {
	case gang.Queued, gang.Reserved, gang.Launching:
		if v.rec.State == Running {
			v.step = 0
			v.steps = 0
			m.transition(v, Scheduled)
		}
	case gang.Running, gang.Finishing:
		if m.markRunning(v) {
			m.updateProgress(v, g.Progress)
		}
	case gang.Succeeded:
		v.steps = cmp.Or(v.steps, v.rec.Plan.Steps) // the last progress reports may have been missed
		v.step = v.steps
		m.handleGangSuccess(v, g)
	case gang.Cancelled:
		m.finishAfterGang(v, Cancelled, CodeCancelled, "the video's gang was cancelled")
	case gang.Failed:
		code := CodeGeneration
		if g.Failures > v.rec.infraRetries() {
			code = CodeInfrastructure
		}
		m.finishAfterGang(v, Failed, code, g.Why)
	}
}

// handleGangMissing repeats the action that submits or stops a gang that was not found. Either Consul was restored
// from a backup, or the observation is stale. The repeated action handles both cases.
func (m *StateMachine) handleGangMissing(in GangMissing) {
	v := m.videoOfGang(in.ID, in.Gang)
	if v == nil || !v.gangExists || v.rec.State != Scheduled && v.rec.State != Running {
		return
	}
	if v.rec.State == Running {
		if !m.transition(v, Scheduled) {
			return
		}
	}
	v.setGangExists(false)
	v.taskPending = false
	m.startNextTask(v)
}

// finishAfterGang handles a gang that was refused, or has ended without an output. A pending cancellation or expiry
// takes precedence over the given outcome.
func (m *StateMachine) finishAfterGang(v *entry, to State, code, message string) {
	why := &Failure{code, cmp.Or(message, "the video's gang ended without a reason")}
	switch {
	case v.rec.Target != "":
		m.finish(v, v.rec.Target, v.rec.Failure)
	case to == Failed:
		m.failRender(v, to, why)
	case v.rec.withdrawn():
		m.finishWithdrawal(v)
	default:
		m.finish(v, to, why)
	}
}

// recordGPUTime adds a gang's new GPU time to the video and to its tenant's usage. More GPU time can be reported
// after the gang has ended.
func (m *StateMachine) recordGPUTime(v *entry, g *ganginfo.Status) {
	var first FirstRender
	if v.rec.renderedAgain() {
		first = *v.rec.Rollout.First
	}
	isCurrent := g.ID == v.rec.GangID()
	recorded := first.GPUMillis
	if isCurrent {
		recorded = v.rec.GPUMillis - first.GPUMillis
	}
	added := g.GPUMillis - recorded
	if added <= 0 || !isCurrent && !v.rec.renderedAgain() {
		return
	}
	if !isCurrent {
		first.GPUMillis += added
		m.editRollout(v).First = &first
	}
	unfinished := !v.rec.State.Terminal()
	if unfinished {
		m.countLive(v, -1)
	}
	v.rec.GPUMillis += added
	if unfinished {
		m.countLive(v, 1)
	}
	today := v.tenant.usageOn(DayOf(m.now))
	today.GPUMillis += added
	m.markDirty(v)
	m.markDirty(today)
}

// markRunning moves a video to Running if it is not there yet, and reports whether it is running. The first start
// queues the in-progress event.
func (m *StateMachine) markRunning(v *entry) bool {
	if v.rec.State == Running {
		return true
	}
	if !m.transition(v, Running) {
		return false
	}
	if v.rec.Started == 0 {
		v.rec.Started = m.millis()
		m.queueEvent(v, EventInProgress)
	}
	return true
}

// updateProgress records the gang's progress, and notifies watchers.
func (m *StateMachine) updateProgress(v *entry, p *client.Progress) {
	if p == nil || p.Step == v.step && p.Steps == v.steps {
		return
	}
	v.step = p.Step
	v.steps = p.Steps
	if p.Steps > 0 {
		// The percentages above renderedPercent are reserved for validation and publication.
		percent := int(renderedPercent*min(1, float64(p.Step)/float64(p.Steps))) / progressIncrement * progressIncrement
		if percent > v.rec.Progress && m.millis()-v.writtenAt >= progressInterval.Milliseconds() {
			v.rec.Progress = percent
			m.markDirty(v)
		}
	}
	m.notifyWatchers(v)
}

// renderedPercent is a video's progress when its gang has finished.
const renderedPercent = 95

// handleGangSuccess starts validating the output of a gang that has succeeded.
func (m *StateMachine) handleGangSuccess(v *entry, g *ganginfo.Status) {
	switch {
	case v.rec.Target != "":
		m.finish(v, v.rec.Target, v.rec.Failure)
	case g.Artifact == nil:
		m.failRender(v, Failed, &Failure{CodeInvalidOutput, "the model produced no output"})
	case m.markRunning(v) && m.transition(v, Validating):
		v.rec.Files = &Files{Video: *g.Artifact, Thumbnail: g.Thumbnail}
		v.rec.Progress = max(v.rec.Progress, renderedPercent)
		v.rec.Warnings = warningsOf(g)
		if len(g.Members) > 0 {
			v.node = g.Members[0].Node
		}
		m.startNextTask(v)
	}
}

func (m *StateMachine) handleInspected(in Inspected) {
	v := m.completeTask(in.ID, Validating)
	if v == nil {
		return
	}
	switch {
	case errors.Is(in.Err, ErrNotModerated):
		m.retryModeration(v, in.Err)
		return
	case in.Err != nil:
		m.retryStorage(v, "failed to inspect the output", in.Err)
		return
	case in.Verdict.At != 0:
		v.rec.Verdicts = append(v.rec.Verdicts, in.Verdict)
	}
	switch {
	case in.Verdict.Flagged:
		m.failRender(v, Rejected, &Failure{CodeOutputFrames, "the output was rejected by moderation"})
	case in.Failure != nil:
		m.failRender(v, Failed, in.Failure)
	case m.rejectDoubtfulRender(v, in.Warnings):
	case m.transition(v, Publishing):
		v.rec.Files = &in.Files
		v.rec.Warnings = in.Warnings
		m.acceptRender(&v.rec)
		m.startNextTask(v)
	}
}

// retryStorage schedules another attempt at a blob store action, or fails the video once storageWait has passed.
func (m *StateMachine) retryStorage(v *entry, problem string, err error) {
	if !m.retryTask(v, problem, storageWait, err) {
		m.finish(v, Failed, &Failure{CodeStorage, fmt.Sprintf("%s: %v", problem, err)})
	}
}

func (m *StateMachine) handlePublished(in Published) {
	switch v := m.completeTask(in.ID, Publishing); {
	case v == nil:
	case in.Err != nil:
		m.retryStorage(v, "failed to publish it", in.Err)
	default:
		m.finish(v, Succeeded, nil)
	}
}

// finish moves a video to a terminal state. The charge, the usage counters and the webhook events are written in the
// same transaction.
func (m *StateMachine) finish(v *entry, to State, why *Failure) {
	// Validation can be wrong or unavailable, so operators can still fetch an output that failed it.
	keepsFiles := to == Succeeded || to == Failed && v.rec.State == Validating
	if !m.transition(v, to) {
		return
	}
	r := &v.rec
	today := v.tenant.usageOn(DayOf(m.now))
	r.Target = ""
	r.Failure = nil
	r.Ended = m.millis()
	if why != nil {
		r.Failure = &Failure{why.Code, truncateMessage(why.Message)}
	}
	m.logFailure(r)
	if !keepsFiles {
		r.Files = nil
	} else if m.cfg.Retention > 0 {
		r.Expires = m.now.Add(m.cfg.Retention).UnixMilli()
	}
	event := EventFailed
	if to == Succeeded {
		event = EventCompleted
		r.Progress = 100
		today.Videos++
	} else {
		today.Unsuccessful++
	}
	if to == Expired && r.Submitted && !r.renderedAgain() { // otherwise the candidate has used up part of the time
		m.countRender(r, failedResult(CodeExpired, false))
	}
	r.Cost = m.charge(r)
	today.Cost += r.Cost
	m.markDirty(today)
	m.queueEvent(v, event)
	m.retire(v)
	m.startNextTask(v)
}

// charge returns the cost of a finished video: the quoted price if it succeeded, or the completed part of that if it
// was cancelled and ChargeCancelled is set.
func (m *StateMachine) charge(r *Record) Money {
	switch {
	case r.State == Succeeded:
		return r.Plan.Cost
	case r.State == Cancelled && m.cfg.ChargeCancelled:
		return r.Plan.Cost.times(float64(r.billedProgress()) / 100)
	}
	return 0
}

// billedProgress returns the percentage of a cancelled video that is billed. Progress never falls, so it can still
// reflect a discarded render on a rollout's candidate.
func (r *Record) billedProgress() int {
	if r.renderedAgain() {
		return min(r.Progress, renderedPercent*r.StepsDone/max(1, r.StepsTotal))
	}
	return r.Progress
}

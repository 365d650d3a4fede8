package video

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tidwall/btree"

	"github.com/gangd/gangd/internal/gang"
)

// Config holds the video service's limits and timeouts.
type Config struct {
	// Limits holds the limits of each tenant. The entry for "" applies to tenants that are not listed.
	Limits map[string]Limits
	// MaxLive limits the number of unfinished videos. MaxEnded limits the number of finished videos that stay in Consul.
	MaxLive, MaxEnded int
	// Retention is how long a video's files are kept after it ends. If 0, they are kept forever.
	Retention time.Duration
	// ModerationWait is how long a video waits while moderation is unavailable. If 0, it waits until its deadline, if any.
	ModerationWait time.Duration
	// ChargeCancelled bills a cancelled video for its completed steps.
	ChargeCancelled bool
	// NextSend returns when to retry a webhook delivery after the given number of failed attempts, and whether to
	// retry it at all.
	NextSend func(attempts int, first, now time.Time, retryAfter time.Duration, jitter float64) (at time.Time, more bool)
}

const (
	// retryWindow is how long after a request an identical one without an idempotency key can count as its retry.
	retryWindow = 10 * time.Minute
	// recentlyArchivedTTL is how long an archived video's ID is remembered. It is much longer than a request takes
	// from its archive lookup to the state machine.
	recentlyArchivedTTL = time.Minute
	// storageWait is how long a video waits for an unavailable blob store.
	storageWait = 24 * time.Hour
	// Progress is stored in increments of progressIncrement percent, at most once per progressInterval. Users see
	// only stored progress, so that it does not go back after a failover.
	progressIncrement = 5
	progressInterval  = 2 * time.Second
)

// StateMachine holds the videos, tenant usage and webhook outbox that are stored in Consul, and makes every decision
// about them. It has no clock and does no I/O: the caller passes the time and the inputs to [StateMachine.Step],
// commits the returned batches, and then performs the returned actions. It is not safe for concurrent use.
//
// Invariant: once the batches of a step are committed, the videos in memory equal their records in Consul, and each
// tenant's counters equal the sums over its unfinished videos. A video's next action can be derived from its record
// alone, so a new StateMachine built from Consul continues where the previous one stopped. If a commit fails, the
// caller must discard the StateMachine and build a new one.
type StateMachine struct {
	cfg Config
	// now is the state machine's own time, which never goes back. callerTime is the time last passed to Step.
	now, callerTime time.Time
	seq             uint64 // the last sequence number assigned

	videos map[ID]*entry
	bySeq  btree.Map[uint64, *entry]
	// bySum maps a request's digest, Record.Sum, to the latest video with that digest.
	bySum     map[string]*entry
	tenants   map[string]*tenant
	liveCount int
	// wakeups orders videos by when a tick must next check them.
	wakeups timerQueue[*entry]
	// ended and deleted order the finished videos by end time. Videos that their users deleted are in deleted, and
	// all others are in ended.
	ended, deleted timerQueue[*entry]
	// recentlyArchived maps videos that have just moved to the archive to the time of the move. A retry with such a
	// video's idempotency key may have searched the archive before the video arrived there.
	recentlyArchived map[ID]int64
	// archiveUnavailable is set if the last write to the archive failed.
	archiveUnavailable bool
	// tenantsToAdmit lists the tenants that may have a free slot for a queued video.
	tenantsToAdmit []*tenant

	// trials holds the trial of each model's latest rollout, keyed by the model's name in the registry.
	trials map[string]*trial

	endpoints  map[string]*endpoint
	deliveries map[string]*delivery
	// subscribers caches the result of Subscribers for the registered endpoints.
	subscribers []string
	// retries orders failed deliveries by the time of their next attempt.
	retries    timerQueue[*delivery]
	lastPruned time.Time

	dirtyRecords []record // the records to write in the current transaction
	out          Effects
}

// record is a value stored in Consul: a video, a day's usage, a trial, an endpoint or a delivery.
type record interface {
	change() gang.Change
	dirtyFlag() *bool
}

// entry holds a video's record and its in-memory state. That state is not stored: a new leader rebuilds it, or does
// not need it.
type entry struct {
	rec     Record
	isNew   bool
	removed bool
	dirty   bool
	tenant  *tenant
	wakeAt  int64 // its time in StateMachine.wakeups, or 0 if it is not there

	// taskPending is set while the result of an action is outstanding. failures counts the action's consecutive
	// failures, and retryAt is the earliest time of the next attempt.
	taskPending bool
	failures    int
	retryAt     int64
	// erasingDeleted is set if the last Erase was ordered after the video was deleted.
	erasingDeleted bool
	// gangExists is set once the scheduler has accepted the video's gang.
	gangExists  bool
	step, steps int
	updatedAt   int64
	writtenAt   int64
	node        string // the node of its gang's first member
}

func (v *entry) dirtyFlag() *bool { return &v.dirty }

func (v *entry) change() gang.Change {
	change := gang.Change{Key: Key(v.rec.ID)}
	if !v.removed {
		change.Value = gang.Encode(&v.rec)
		change.Create = v.isNew
	}
	v.isNew = false
	return change
}

// Snapshot holds the records, loaded from Consul, from which a StateMachine starts.
type Snapshot struct {
	Videos     []*Record
	Usage      []*Usage
	Trials     []*Trial
	Endpoints  []*Endpoint
	Deliveries []*Delivery
}

// NewStateMachine restores a state machine from stored records. Its first tick resumes their unfinished work.
func NewStateMachine(cfg Config, now time.Time, snapshot Snapshot) *StateMachine {
	m := &StateMachine{
		cfg: cfg, now: now.Round(0), callerTime: now, lastPruned: now.Round(0),
		videos: make(map[ID]*entry), bySum: make(map[string]*entry), tenants: make(map[string]*tenant), trials: make(map[string]*trial),
		recentlyArchived: make(map[ID]int64), wakeups: newTimerQueue[*entry](), ended: newTimerQueue[*entry](), deleted: newTimerQueue[*entry](),
		endpoints: make(map[string]*endpoint), deliveries: make(map[string]*delivery), retries: newTimerQueue[*delivery](),
	}
	for _, u := range snapshot.Usage {
		m.tenant(u.Tenant).days[u.Day] = &usage{Usage: *u}
	}
	for _, t := range snapshot.Trials {
		m.trials[t.Model] = &trial{Trial: *t}
	}
	slices.SortFunc(snapshot.Videos, func(a, b *Record) int { return cmp.Compare(a.Seq, b.Seq) })
	for _, r := range snapshot.Videos {
		m.insert(&entry{rec: *r, gangExists: r.State == Running, step: r.StepsDone, steps: r.StepsTotal})
	}
	m.restoreOutbox(snapshot)
	return m
}

// Step applies the inputs in order, and returns the resulting writes and actions.
func (m *StateMachine) Step(now time.Time, inputs ...Input) Effects {
	m.advanceClock(now)
	for _, in := range inputs {
		m.apply(in)
		m.flush()
		m.admitWaiting()
	}
	out := m.out
	m.out = Effects{}
	return out
}

// advanceClock updates the state machine's time, which never goes back. If the wall clock was set back, that time
// advances at half speed until the wall clock has caught up.
func (m *StateMachine) advanceClock(now time.Time) {
	elapsed := max(0, now.Sub(m.callerTime)) // uses the monotonic clock, if available
	m.callerTime = now
	now = now.Round(0)
	if now.Before(m.now) {
		now = m.now.Add(elapsed / 2)
	}
	m.now = now
}

// millis returns the state machine's time in Unix milliseconds.
func (m *StateMachine) millis() int64 { return m.now.UnixMilli() }

func (m *StateMachine) apply(in Input) {
	switch in := in.(type) {
	case Create:
		m.create(in)
	case Cancel:
		m.cancel(in)
	case Delete:
		m.delete(in)
	case Reviewed:
		m.handleReviewed(in)
	case Started:
		m.handleStarted(in)
	case Stopped:
		m.handleStopped(in)
	case GangUpdated:
		m.handleGangUpdated(in)
	case GangMissing:
		m.handleGangMissing(in)
	case Inspected:
		m.handleInspected(in)
	case Published:
		m.handlePublished(in)
	case Erased:
		m.handleErased(in)
	case Archived:
		m.handleArchived(in)
	case Register:
		m.register(in)
	case Unregister:
		m.unregister(in)
	case Announce:
		m.announce(in)
	case Sent:
		m.handleSent(in)
	case Resend:
		m.resend(in)
	case Reconfigure:
		m.reconfigure(in)
	case Tick:
		m.tick()
	}
}

func (m *StateMachine) emit(a Action) { m.out.Actions = append(m.out.Actions, a) }

func (m *StateMachine) internalError(format string, args ...any) {
	m.emit(InternalError{fmt.Errorf(format, args...)})
}

// markDirty adds a record to the current transaction.
func (m *StateMachine) markDirty(r record) {
	if !*r.dirtyFlag() {
		*r.dirtyFlag() = true
		m.dirtyRecords = append(m.dirtyRecords, r)
	}
}

// markDirtyInBulk is like markDirty, for a write or removal that need not be atomic with others. It flushes the
// transaction when that grows large.
func (m *StateMachine) markDirtyInBulk(r record) {
	m.markDirty(r)
	if len(m.dirtyRecords) >= gang.MaxBatch/2 {
		m.flush()
	}
}

// flush turns the dirty records into one transaction, and schedules each video among them for the next tick.
func (m *StateMachine) flush() {
	if len(m.dirtyRecords) == 0 {
		return
	}
	batch := make(gang.Batch, 0, len(m.dirtyRecords))
	for _, r := range m.dirtyRecords {
		batch = append(batch, r.change())
		*r.dirtyFlag() = false
		if v, ok := r.(*entry); ok && !v.removed {
			v.writtenAt = m.millis()
			m.scheduleWakeup(v, m.millis())
		}
	}
	clear(m.dirtyRecords)
	m.dirtyRecords = m.dirtyRecords[:0]
	m.out.Batches = append(m.out.Batches, batch)
}

// tenant returns the tenant with the given name, and adds it if it is unknown.
func (m *StateMachine) tenant(name string) *tenant {
	t := m.tenants[name]
	if t == nil {
		t = m.blankTenant(name)
		m.tenants[name] = t
	}
	return t
}

// blankTenant returns a tenant that has its configured limits and no other state.
func (m *StateMachine) blankTenant(name string) *tenant {
	limits, named := m.cfg.Limits[name]
	if !named {
		limits = m.cfg.Limits[""]
	}
	return newTenant(name, limits)
}

// insert adds a video to all indexes and counters.
func (m *StateMachine) insert(v *entry) {
	r := &v.rec
	v.tenant = m.tenant(r.Tenant)
	v.updatedAt = max(m.millis(), r.Entered+1)
	m.seq = max(m.seq, r.Seq)
	m.videos[r.ID] = v
	if identical := m.bySum[r.Sum]; identical == nil || identical.rec.Seq < r.Seq {
		m.bySum[r.Sum] = v
	}
	m.bySeq.Set(r.Seq, v)
	v.tenant.videos.Set(r.Seq, v)
	v.reindex()
	m.scheduleWakeup(v, m.millis())
	switch {
	case r.State.Terminal() && r.Deleted:
		m.deleted.add(r.Ended, r.Seq, v)
	case r.State.Terminal():
		m.ended.add(r.Ended, r.Seq, v)
	default:
		m.countLive(v, 1)
	}
	if r.State == Queued {
		v.tenant.queued.Set(r.Seq, v)
		m.tenantsToAdmit = append(m.tenantsToAdmit, v.tenant)
	}
}

// countLive adds an unfinished video to the counters that limits are checked against (n = 1), or removes it (n = -1).
func (m *StateMachine) countLive(v *entry, n int) {
	t := v.tenant
	m.liveCount += n
	t.liveCount += n
	t.reservedCost += Money(n) * v.rec.Plan.Cost
	t.reservedMillis += int64(n) * max(0, v.rec.Plan.gpuMillis()-v.rec.GPUMillis)
	if v.rec.State != Queued {
		t.activeCount += n
	}
}

func (v *entry) view() View {
	return View{Record: v.rec, Step: v.step, Steps: v.steps, Updated: v.updatedAt}
}

// notifyWatchers advances the video's update time, and emits Changed.
func (m *StateMachine) notifyWatchers(v *entry) {
	v.updatedAt = max(v.updatedAt+1, m.millis())
	m.emit(Changed{v.rec.ID})
}

// transition moves a video to another state, and reports whether it did. An illegal transition is an internal error,
// and changes nothing.
func (m *StateMachine) transition(v *entry, to State) bool {
	next, err := v.rec.State.Next(to)
	if err != nil {
		m.internalError("change the state of video %s: %w", v.rec.ID, err)
		return false
	}
	m.countLive(v, -1)
	v.tenant.queued.Delete(v.rec.Seq)
	v.rec.State = next
	v.rec.Entered = m.millis()
	v.rec.StepsDone = v.step
	v.rec.StepsTotal = v.steps
	v.resetTask()
	v.reindex()
	if next.Terminal() {
		m.tenantsToAdmit = append(m.tenantsToAdmit, v.tenant)
	} else {
		m.countLive(v, 1)
	}
	m.markDirty(v)
	m.notifyWatchers(v)
	return true
}

// resetTask forgets the video's pending action and its failures.
func (v *entry) resetTask() {
	v.taskPending = false
	v.failures = 0
	v.retryAt = 0
}

// admitWaiting admits queued videos whose tenants have a free slot, each in a separate transaction.
func (m *StateMachine) admitWaiting() {
	for len(m.tenantsToAdmit) > 0 {
		t := m.tenantsToAdmit[0]
		m.tenantsToAdmit = m.tenantsToAdmit[1:]
		for m.admitFirst(t) {
			m.flush()
		}
	}
	m.tenantsToAdmit = nil
}

// admitFirst admits the tenant's oldest queued video if the tenant is below its active limit, and reports whether it did.
func (m *StateMachine) admitFirst(t *tenant) bool {
	_, v, ok := t.queued.Min()
	atLimit := t.limits.Active > 0 && t.activeCount >= t.limits.Active
	if !ok || atLimit {
		return false
	}
	if !m.transition(v, Moderating) {
		return false
	}
	m.startNextTask(v)
	return true
}

// startNextTask starts the video's next action, unless one is pending or backing off. The action follows from the
// record alone, so a new leader continues where the previous one stopped.
func (m *StateMachine) startNextTask(v *entry) {
	m.withdrawIfBroken(v)
	if v.taskPending || m.millis() < v.retryAt {
		return
	}
	r := &v.rec
	switch {
	case r.State.Terminal():
		m.cleanUp(v)
	case r.State == Publishing && r.Deleted: // deleted before the publication was confirmed
		m.finish(v, Cancelled, deletedByUser)
	case r.State == Publishing:
		m.startTask(v, Publish{r.ID, r.GangID(), *r.Files})
	case r.Target != "" || r.withdrawn():
		m.startTask(v, StopGang{r.ID, r.GangID()})
	case r.State == Moderating:
		m.startTask(v, Review{r.ID, r.Tenant, r.Request})
	case r.State == Scheduled && !v.gangExists:
		m.startGang(v)
	case r.State == Validating:
		m.startTask(v, Inspect{r.ID, r.GangID(), r.Tenant, r.Plan, *r.Files, v.node, r.Expiry(), r.Seq, r.Warnings})
	}
}

func (m *StateMachine) startGang(v *entry) {
	spec, err := v.rec.Spec()
	if err != nil {
		m.internalError("create a gang: %w", err)
		m.finish(v, Failed, &Failure{CodeRefused, "the video's record has no gang specification"})
		return
	}
	m.startTask(v, StartGang{v.rec.ID, v.rec.GangID(), spec, v.rec.Accepted})
}

func (m *StateMachine) startTask(v *entry, a Action) {
	v.taskPending = true
	m.emit(a)
}

// completeTask marks the video's pending action as finished, and returns the video. It returns nil if the result is
// stale, because the video is no longer in the given state.
func (m *StateMachine) completeTask(id ID, state State) *entry {
	v := m.videos[id]
	if v == nil || v.rec.State != state {
		return nil
	}
	v.taskPending = false
	return v
}

const (
	minRetryDelay = time.Second
	maxRetryDelay = time.Minute
)

// retryTask schedules a retry of a failed action, with exponential backoff. It returns false instead if the video has
// been in its state for the timeout. A timeout of 0 means no limit.
func (m *StateMachine) retryTask(v *entry, problem string, timeout time.Duration, err error) bool {
	if timeout > 0 && m.millis()-v.rec.Entered >= timeout.Milliseconds() {
		return false
	}
	delay := min(minRetryDelay<<min(v.failures, 10), maxRetryDelay)
	v.failures++
	v.retryAt = m.millis() + delay.Milliseconds()
	m.scheduleWakeup(v, v.retryAt)
	if v.failures == 1 || delay == maxRetryDelay && v.failures%10 == 0 {
		m.emit(Log{"video delayed: " + problem, []any{"video", v.rec.ID, "tries", v.failures, "error", err}})
	}
	return true
}

// tick handles the timers that are due, and the periodic archiving and pruning.
func (m *StateMachine) tick() {
	for _, v := range m.wakeups.popDue(m.millis()) {
		v.wakeAt = 0
		m.checkVideo(v)
		m.flush()
	}
	maps.DeleteFunc(m.recentlyArchived, func(_ ID, at int64) bool { return m.millis()-at > recentlyArchivedTTL.Milliseconds() })
	m.archiveOld()
	m.archiveDeleted()
	m.sendDue()
	if m.now.Sub(m.lastPruned) >= pruneInterval {
		m.lastPruned = m.now
		m.prune()
	}
}

// checkVideo expires a video whose deadline has passed, starts its next action, and schedules its next wakeup.
func (m *StateMachine) checkVideo(v *entry) {
	if end := v.rec.Expiry(); end != 0 && end <= m.millis() {
		why := fmt.Sprintf("the video did not finish within its deadline of %d s; its stage was %s", v.rec.Plan.DeadlineSeconds, v.rec.State)
		if v.lacksGang() {
			why += ": " + string(v.waitCause())
		}
		m.abort(v, Expired, &Failure{CodeExpired, why})
	}
	m.startNextTask(v)
	if !v.removed {
		m.scheduleWakeup(v, v.nextWakeup(m.millis()))
	}
}

// nextWakeup returns when the video must next be checked if no input arrives for it, or 0 if it never must.
func (v *entry) nextWakeup(now int64) int64 {
	next := int64(0)
	for _, at := range []int64{v.retryAt, v.rec.Expiry(), v.rec.Expires, v.rec.keyExpiry()} {
		if at > now && (next == 0 || at < next) {
			next = at
		}
	}
	return next
}

// scheduleWakeup sets the time at which a tick checks the video, replacing any earlier setting. A time of 0 cancels it.
func (m *StateMachine) scheduleWakeup(v *entry, at int64) {
	if v.wakeAt != 0 {
		m.wakeups.remove(v.wakeAt, v.rec.Seq)
	}
	v.wakeAt = at
	if at != 0 {
		m.wakeups.add(at, v.rec.Seq, v)
	}
}

// notFound returns an error that names the operation and the video, and wraps ErrNotFound.
func notFound(action string, id ID) error {
	return fmt.Errorf("%s video %s: %w", action, id, ErrNotFound)
}

// ErrNotFound means that a video, endpoint or delivery does not exist, or belongs to another tenant.
var ErrNotFound = errors.New("not found")

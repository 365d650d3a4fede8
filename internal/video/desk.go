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
	Keep time.Duration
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
	sameWithin = 10 * time.Minute
	// recentlyArchivedTTL is how long an archived video's ID is remembered. It is much longer than a request takes
	// from its archive lookup to the state machine.
	leftWithin = time.Minute
	// storageWait is how long a video waits for an unavailable blob store.
	storageWait = 24 * time.Hour
	// Progress is stored in increments of progressIncrement percent, at most once per progressInterval. Users see
	// only stored progress, so that it does not go back after a failover.
	progressPart  = 5
	progressEvery = 2 * time.Second
)

// StateMachine holds the videos, tenant usage and webhook outbox that are stored in Consul, and makes every decision
// about them. It has no clock and does no I/O: the caller passes the time and the inputs to [StateMachine.Step],
// commits the returned batches, and then performs the returned actions. It is not safe for concurrent use.
//
// Invariant: once the batches of a step are committed, the videos in memory equal their records in Consul, and each
// tenant's counters equal the sums over its unfinished videos. A video's next action can be derived from its record
// alone, so a new StateMachine built from Consul continues where the previous one stopped. If a commit fails, the
// caller must discard the StateMachine and build a new one.
type Desk struct {
	cfg Config
	// now is the state machine's own time, which never goes back. callerTime is the time last passed to Step.
	now, told time.Time
	seq       uint64 // the last sequence number assigned

	videos  map[ID]*entry
	bySeq   btree.Map[uint64, *entry]
	bySum   map[string]*entry
	tenants map[string]*tenant
	live    int
	// wakeups orders videos by when a tick must next check them.
	due agenda[*entry]
	// ended and deleted order the finished videos by end time. Videos that their users deleted are in deleted, and
	// all others are in ended.
	ended, deleted agenda[*entry]
	// recentlyArchived maps videos that have just moved to the archive to the time of the move. A retry with such a
	// video's idempotency key may have searched the archive before the video arrived there.
	left map[ID]int64
	// archiveUnavailable is set if the last write to the archive failed.
	archiveAway bool
	// tenantsToAdmit lists the tenants that may have a free slot for a queued video.
	freed []*tenant

	endpoints  map[string]*endpoint
	deliveries map[string]*delivery
	// subscribers caches the result of Subscribers for the registered endpoints.
	subscribers []string
	// retries orders failed deliveries by the time of their next attempt.
	resting agenda[*delivery]
	tidied  time.Time

	touched []record // records to write in the current transaction
	out     Effects
}

// record is a value stored in Consul: a video, a day's usage, an endpoint or a delivery.
type record interface {
	change() gang.Change
	mark() *bool
}

// entry holds a video's record, and the in-memory state that a new leader rebuilds or does without.
type entry struct {
	rec    Record
	isNew  bool
	gone   bool
	dirty  bool
	tenant *tenant
	due    int64 // its time in StateMachine.wakeups, or 0 if it is not there

	// taskPending is set while the result of an action is outstanding. failures counts the action's consecutive
	// failures, and retryAt is the earliest time of the next attempt.
	task  bool
	tries int
	again int64
	// erasingDeleted is set if the last Erase was ordered after the video was deleted.
	erasingDeleted bool
	// gangExists is set once the scheduler has accepted the video's gang.
	there       bool
	step, steps int
	updated     int64
	wrote       int64
	node        string // the node of its gang's first member
}

func (v *entry) mark() *bool { return &v.dirty }

func (v *entry) change() gang.Change {
	change := gang.Change{Key: Key(v.rec.ID)}
	if !v.gone {
		change.Value = gang.Encode(&v.rec)
		change.Create = v.isNew
	}
	v.isNew = false
	return change
}

// Snapshot holds the records, loaded from Consul, from which a StateMachine starts.
type Found struct {
	Videos     []*Record
	Usage      []*Usage
	Endpoints  []*Endpoint
	Deliveries []*Delivery
}

// NewStateMachine restores a state machine from stored records. Its first tick resumes their unfinished work.
func NewDesk(cfg Config, now time.Time, found Found) *Desk {
	d := &Desk{
		cfg: cfg, now: now.Round(0), told: now, tidied: now.Round(0),
		videos: make(map[ID]*entry), bySum: make(map[string]*entry), tenants: make(map[string]*tenant),
		left: make(map[ID]int64), due: newAgenda[*entry](), ended: newAgenda[*entry](), deleted: newAgenda[*entry](),
		endpoints: make(map[string]*endpoint), deliveries: make(map[string]*delivery), resting: newAgenda[*delivery](),
	}
	for _, u := range found.Usage {
		d.tenant(u.Tenant).days[u.Day] = &usage{Usage: *u}
	}
	slices.SortFunc(found.Videos, func(a, b *Record) int { return cmp.Compare(a.Seq, b.Seq) })
	for _, r := range found.Videos {
		d.insert(&entry{rec: *r, there: r.State == Running, step: r.StepsDone, steps: r.StepsTotal})
	}
	d.restoreOutbox(found)
	return d
}

// Step applies the inputs in order, and returns the resulting writes and actions.
func (d *Desk) Step(now time.Time, inputs ...Input) Effects {
	d.pass(now)
	for _, in := range inputs {
		d.take(in)
		d.cut()
		d.admitWaiting()
	}
	out := d.out
	d.out = Effects{}
	return out
}

// advanceClock updates the state machine's time, which never goes back. If the wall clock was set back, that time
// advances at half speed until the wall clock has caught up.
func (d *Desk) pass(now time.Time) {
	elapsed := max(0, now.Sub(d.told)) // uses the monotonic clock, if available
	d.told = now
	now = now.Round(0)
	if now.Before(d.now) {
		now = d.now.Add(elapsed / 2)
	}
	d.now = now
}

func (d *Desk) millis() int64 { return d.now.UnixMilli() }

func (d *Desk) take(in Input) {
	switch in := in.(type) {
	case Create:
		d.create(in)
	case Cancel:
		d.cancel(in)
	case Delete:
		d.delete(in)
	case Reviewed:
		d.reviewed(in)
	case Started:
		d.started(in)
	case Stopped:
		d.stopped(in)
	case GangSeen:
		d.gangSeen(in)
	case GangGone:
		d.gangGone(in)
	case Inspected:
		d.inspected(in)
	case Published:
		d.published(in)
	case Erased:
		d.erased(in)
	case Archived:
		d.archived(in)
	case Register:
		d.register(in)
	case Unregister:
		d.unregister(in)
	case Announce:
		d.announce(in)
	case Sent:
		d.sent(in)
	case Resend:
		d.resend(in)
	case Reconfigure:
		d.reconfigure(in)
	case Tick:
		d.tick()
	}
}

func (d *Desk) act(a Action) { d.out.Actions = append(d.out.Actions, a) }

func (d *Desk) fault(format string, args ...any) { d.act(Fault{fmt.Errorf(format, args...)}) }

// markDirty adds a record to the current transaction.
func (d *Desk) touch(r record) {
	if !*r.mark() {
		*r.mark() = true
		d.touched = append(d.touched, r)
	}
}

// markDirtyInBulk is like markDirty, for a write or removal that need not be atomic with others. It flushes the
// transaction when that grows large.
func (d *Desk) shed(r record) {
	d.touch(r)
	if len(d.touched) >= gang.MaxBatch/2 {
		d.cut()
	}
}

// flush turns the dirty records into one transaction, and schedules each video among them for the next tick.
func (d *Desk) cut() {
	if len(d.touched) == 0 {
		return
	}
	batch := make(gang.Batch, 0, len(d.touched))
	for _, r := range d.touched {
		batch = append(batch, r.change())
		*r.mark() = false
		if v, is := r.(*entry); is && !v.gone {
			v.wrote = d.millis()
			d.wake(v, d.millis())
		}
	}
	clear(d.touched)
	d.touched = d.touched[:0]
	d.out.Batches = append(d.out.Batches, batch)
}

func (d *Desk) tenant(name string) *tenant {
	t := d.tenants[name]
	if t == nil {
		t = d.stranger(name)
		d.tenants[name] = t
	}
	return t
}

// blankTenant returns a tenant that has its configured limits and no other state.
func (d *Desk) stranger(name string) *tenant {
	limits, named := d.cfg.Limits[name]
	if !named {
		limits = d.cfg.Limits[""]
	}
	return newTenant(name, limits)
}

// insert adds a video to all indexes and counters.
func (d *Desk) insert(v *entry) {
	r := &v.rec
	v.tenant = d.tenant(r.Tenant)
	v.updated = max(d.millis(), r.Entered+1)
	d.seq = max(d.seq, r.Seq)
	d.videos[r.ID] = v
	if same := d.bySum[r.Sum]; same == nil || same.rec.Seq < r.Seq {
		d.bySum[r.Sum] = v
	}
	d.bySeq.Set(r.Seq, v)
	v.tenant.videos.Set(r.Seq, v)
	v.index()
	d.wake(v, d.millis())
	switch {
	case r.State.Terminal() && r.Deleted:
		d.deleted.add(r.Ended, r.Seq, v)
	case r.State.Terminal():
		d.ended.add(r.Ended, r.Seq, v)
	default:
		d.count(v, 1)
	}
	if r.State == Queued {
		v.tenant.waiting.Set(r.Seq, v)
		d.freed = append(d.freed, v.tenant)
	}
}

// countLive adds an unfinished video to the counters that limits are checked against (n = 1), or removes it (n = -1).
func (d *Desk) count(v *entry, n int) {
	t := v.tenant
	d.live += n
	t.live += n
	t.promised += Money(n) * v.rec.Plan.Cost
	t.promisedMs += int64(n) * max(0, v.rec.Plan.gpuMillis()-v.rec.GPUMillis)
	if v.rec.State != Queued {
		t.active += n
	}
}

func (v *entry) view() View {
	return View{Record: v.rec, Step: v.step, Steps: v.steps, Updated: v.updated}
}

// notifyWatchers advances the video's update time, and emits Changed.
func (d *Desk) changed(v *entry) {
	v.updated = max(v.updated+1, d.millis())
	d.act(Changed{v.rec.ID})
}

// transition moves a video to another state, and reports whether it did. An illegal transition is an internal error,
// and changes nothing.
func (d *Desk) move(v *entry, to State) bool {
	next, err := v.rec.State.Next(to)
	if err != nil {
		d.fault("change the state of video %s: %w", v.rec.ID, err)
		return false
	}
	d.count(v, -1)
	v.tenant.waiting.Delete(v.rec.Seq)
	v.rec.State = next
	v.rec.Entered = d.millis()
	v.rec.StepsDone = v.step
	v.rec.StepsTotal = v.steps
	v.task = false
	v.tries = 0
	v.again = 0
	v.index()
	if next.Terminal() {
		d.freed = append(d.freed, v.tenant)
	} else {
		d.count(v, 1)
	}
	d.touch(v)
	d.changed(v)
	return true
}

// admitWaiting admits queued videos whose tenants have a free slot, each in a separate transaction.
func (d *Desk) admitWaiting() {
	for len(d.freed) > 0 {
		t := d.freed[0]
		d.freed = d.freed[1:]
		for d.admitFirst(t) {
			d.cut()
		}
	}
	d.freed = nil
}

// admitFirst admits the tenant's oldest queued video if the tenant is below its active limit, and reports whether it did.
func (d *Desk) admitFirst(t *tenant) bool {
	_, v, some := t.waiting.Min()
	if !some || t.limits.Active > 0 && t.active >= t.limits.Active || !d.move(v, Moderating) {
		return false
	}
	d.pursue(v)
	return true
}

// startNextTask starts the video's next action, unless one is pending or backing off. The action follows from the
// record alone, so a new leader continues where the previous one stopped.
func (d *Desk) pursue(v *entry) {
	if v.task || d.millis() < v.again {
		return
	}
	r := &v.rec
	switch {
	case r.State.Terminal():
		d.clearUp(v)
	case r.State == Publishing && r.Deleted: // deleted before the publication was confirmed
		d.finish(v, Cancelled, deletedByUser)
	case r.State == Publishing:
		d.do(v, Publish{r.ID, *r.Files})
	case r.Target != "":
		d.do(v, StopGang{r.ID})
	case r.State == Moderating:
		d.do(v, Review{r.ID, r.Tenant, r.Request})
	case r.State == Scheduled && !v.there:
		d.startGang(v)
	case r.State == Validating:
		d.do(v, Inspect{r.ID, r.Tenant, r.Plan, *r.Files, v.node, r.Expiry(), r.Seq, r.Warnings})
	}
}

func (d *Desk) startGang(v *entry) {
	spec, err := v.rec.Spec()
	if err != nil {
		d.fault("create a gang: %w", err)
		d.finish(v, Failed, &Failure{CodeRefused, "the video's record has no gang specification"})
		return
	}
	d.do(v, StartGang{v.rec.ID, spec, v.rec.Accepted})
}

func (d *Desk) do(v *entry, a Action) {
	v.task = true
	d.act(a)
}

// completeTask marks the video's pending action as finished, and returns the video. It returns nil if the result is
// stale, because the video is no longer in the given state.
func (d *Desk) done(id ID, in State) *entry {
	v := d.videos[id]
	if v == nil || v.rec.State != in {
		return nil
	}
	v.task = false
	return v
}

const (
	againFirst = time.Second
	againMost  = time.Minute
)

// retryTask schedules a retry of a failed action, with exponential backoff. It returns false instead if the video has
// been in its state for the timeout. A timeout of 0 means no limit.
func (d *Desk) failedTask(v *entry, what string, within time.Duration, err error) bool {
	if within > 0 && d.millis()-v.rec.Entered >= within.Milliseconds() {
		return false
	}
	pause := min(againFirst<<min(v.tries, 10), againMost)
	v.tries++
	v.again = d.millis() + pause.Milliseconds()
	d.wake(v, v.again)
	if v.tries == 1 || pause == againMost && v.tries%10 == 0 {
		d.act(Note{"video delayed: " + what, []any{"video", v.rec.ID, "tries", v.tries, "error", err}})
	}
	return true
}

// tick handles the timers that are due, and the periodic archiving and pruning.
func (d *Desk) tick() {
	for _, v := range d.due.pop(d.millis()) {
		v.due = 0
		d.look(v)
		d.cut()
	}
	maps.DeleteFunc(d.left, func(_ ID, at int64) bool { return d.millis()-at > leftWithin.Milliseconds() })
	d.archiveOld()
	d.archiveDeleted()
	d.sendDue()
	if d.now.Sub(d.tidied) >= tidyEvery {
		d.tidied = d.now
		d.tidy()
	}
}

// checkVideo expires a video whose deadline has passed, starts its next action, and schedules its next wakeup.
func (d *Desk) look(v *entry) {
	if end := v.rec.Expiry(); end != 0 && end <= d.millis() {
		why := fmt.Sprintf("the video did not finish within its deadline of %d s; its stage was %s", v.rec.Plan.DeadlineSeconds, v.rec.State)
		if v.lacksGang() {
			why += ": " + string(v.delay())
		}
		d.end(v, Expired, &Failure{CodeExpired, why})
	}
	d.pursue(v)
	if !v.gone {
		d.wake(v, v.next(d.millis()))
	}
}

// nextWakeup returns when the video must next be checked if no input arrives for it, or 0 if it never must.
func (v *entry) next(now int64) int64 {
	next := int64(0)
	for _, at := range []int64{v.again, v.rec.Expiry(), v.rec.Expires, v.rec.keyFree()} {
		if at > now && (next == 0 || at < next) {
			next = at
		}
	}
	return next
}

// scheduleWakeup sets the time at which a tick checks the video, replacing any earlier setting. A time of 0 cancels it.
func (d *Desk) wake(v *entry, at int64) {
	if v.due != 0 {
		d.due.drop(v.due, v.rec.Seq)
	}
	v.due = at
	if at != 0 {
		d.due.add(at, v.rec.Seq, v)
	}
}

// notFound returns an error that names the operation and the video, and wraps ErrNotFound.
func notFound(action string, id ID) error {
	return fmt.Errorf("%s video %s: %w", action, id, ErrNotFound)
}

// ErrNotFound means that a video, endpoint or delivery does not exist, or belongs to another tenant.
var ErrNotFound = errors.New("not found")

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

// Config is what a desk goes by.
type Config struct {
	// Limits are those of tenants; that of "" is for all that are not named.
	Limits map[string]Limits
	// MaxLive bounds the videos that are not done, and MaxEnded those that stay in Consul when
	// they are.
	MaxLive, MaxEnded int
	// Keep is for how long files are there after a video is done; 0 for good.
	Keep time.Duration
	// ModerationWait is how long a video waits for moderation that does not answer; 0 for as long as
	// it has.
	ModerationWait time.Duration
	// ChargeCancelled: who cancels pays for the part that was done.
	ChargeCancelled bool
	// NextSend is when a delivery is tried again of which so many attempts have failed.
	NextSend func(attempts int, first, now time.Time, retryAfter time.Duration, jitter float64) (at time.Time, more bool)
}

const (
	// sameWithin is how long after a request one with the same content can be its repetition.
	sameWithin = 10 * time.Minute
	// leftWithin is much more than a request takes from its look into the archive to the desk.
	leftWithin = time.Minute
	// storageWait is how long a video waits for a blob store that is away.
	storageWait = 24 * time.Hour
	// Progress is written in parts of so many percent, and not more often than this: what was
	// told to a user must be known to the next leader.
	progressPart  = 5
	progressEvery = 2 * time.Second
)

// Desk decides on videos. It has one owner.
type Desk struct {
	cfg Config
	// now is the desk's own time, and told the caller's.
	now, told time.Time
	seq       uint64 // the last that was given

	videos  map[ID]*entry
	bySeq   btree.Map[uint64, *entry]
	bySum   map[string]*entry
	tenants map[string]*tenant
	live    int
	// due has videos by when they are to be looked at.
	due agenda[*entry]
	// ended has those that have, by when; deleted has those of them that their users removed.
	ended, deleted agenda[*entry]
	// left are those that have just gone into the archive, and when: who asks for one again under its
	// key may have looked there before.
	left map[ID]int64
	// archiveAway: the archive did not take the last one that it was given.
	archiveAway bool
	// freed are tenants of whose videos others may go on.
	freed []*tenant

	endpoints  map[string]*endpoint
	deliveries map[string]*delivery
	// subscribers are the Subscribers of endpoints.
	subscribers []string
	// resting are deliveries that have failed, by when they are tried again.
	resting agenda[*delivery]
	tidied  time.Time

	touched []record // what is to be written with the present input
	out     Effects
}

// record is something that lies in Consul.
type record interface {
	change() gang.Change
	mark() *bool
}

// entry is a video with what is known of it beside its record.
type entry struct {
	rec    Record
	isNew  bool
	gone   bool
	dirty  bool
	tenant *tenant
	due    int64 // its place in the desk's agenda; 0 where it has none

	// task: something is done for it, whose answer will come. After failures it is tried again.
	task  bool
	tries int
	again int64
	// erasingDeleted is set if the last Erase was ordered after the video was deleted.
	erasingDeleted bool
	// there: its gang was accepted.
	there       bool
	step, steps int
	updated     int64
	wrote       int64
	node        string // of its gang's first member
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

// Found are the records that a desk begins with.
type Found struct {
	Videos     []*Record
	Usage      []*Usage
	Endpoints  []*Endpoint
	Deliveries []*Delivery
}

// NewDesk makes a desk for what an earlier one left. Its first step goes on with that.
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

// Step takes inputs in, and returns what follows.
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

// pass lets time go on. It never goes back: where the clock was set back, the desk's goes on at half
// its pace until the other has caught up.
func (d *Desk) pass(now time.Time) {
	elapsed := max(0, now.Sub(d.told)) // by the monotonic clock, where there is one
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

// touch has a record written with the present input.
func (d *Desk) touch(r record) {
	if !*r.mark() {
		*r.mark() = true
		d.touched = append(d.touched, r)
	}
}

// shed has a record written, or removed, that need not be in one transaction with others.
func (d *Desk) shed(r record) {
	d.touch(r)
	if len(d.touched) >= gang.MaxBatch/2 {
		d.cut()
	}
}

// cut makes one transaction of all that was touched. The next tick looks at each video of it.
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

// stranger is a tenant that nothing is known of but its limits.
func (d *Desk) stranger(name string) *tenant {
	limits, named := d.cfg.Limits[name]
	if !named {
		limits = d.cfg.Limits[""]
	}
	return newTenant(name, limits)
}

// insert adds a video where its Seq has it.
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

// count adds a live video to what its tenant holds of its limits, or takes it away.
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

// changed notes that there is something to see.
func (d *Desk) changed(v *entry) {
	v.updated = max(v.updated+1, d.millis())
	d.act(Changed{v.rec.ID})
}

// move brings a video to its next state. An illegal one is a fault, and changes nothing.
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

// admitWaiting goes on with videos that waited for others of their tenant, each in a transaction of
// its own.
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

// admitFirst goes on with the first video of a tenant that waits, if it may have one more in the
// works.
func (d *Desk) admitFirst(t *tenant) bool {
	_, v, some := t.waiting.Min()
	if !some || t.limits.Active > 0 && t.active >= t.limits.Active || !d.move(v, Moderating) {
		return false
	}
	d.pursue(v)
	return true
}

// pursue does what is next for a video, unless that is under way. It depends on the record alone:
// a new leader goes on where the last one was.
func (d *Desk) pursue(v *entry) {
	if v.task || d.millis() < v.again {
		return
	}
	r := &v.rec
	switch {
	case r.State.Terminal():
		d.clearUp(v)
	case r.State == Publishing && r.Deleted: // that it was published is not known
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

// done notes the answer to what was done for a video, and returns it; nil where it is for another
// time: the video has gone on since.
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

// failedTask has it done again, with growing pauses. It reports false where the video has waited
// for it as long as it may.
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

// tick does what is due.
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

// look sees whether a video has had its time, and what is next for it.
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

// next is when something may be due for a video of which nothing is heard; 0 for never.
func (v *entry) next(now int64) int64 {
	next := int64(0)
	for _, at := range []int64{v.again, v.rec.Expiry(), v.rec.Expires, v.rec.keyFree()} {
		if at > now && (next == 0 || at < next) {
			next = at
		}
	}
	return next
}

// wake has a video looked at when it is time.
func (d *Desk) wake(v *entry, at int64) {
	if v.due != 0 {
		d.due.drop(v.due, v.rec.Seq)
	}
	v.due = at
	if at != 0 {
		d.due.add(at, v.rec.Seq, v)
	}
}

// notFound names the video in an answer.
func notFound(action string, id ID) error {
	return fmt.Errorf("%s video %s: %w", action, id, ErrNotFound)
}

// ErrNotFound is wrapped where there is no such video, or endpoint, or it is another's.
var ErrNotFound = errors.New("not found")

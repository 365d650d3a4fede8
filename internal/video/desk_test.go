package video

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/gang"
)

// world simulates the environment of a StateMachine: the service that runs it, Consul, the scheduler, moderation, the
// blob store, the archive and webhook receivers. It validates each committed record against its previous version.
type world struct {
	t       rapid.TB
	now     time.Time
	cfg     Config
	machine *Desk
	// choose picks one of the possible outcomes of an operation. The first is the normal one. forced overrides the
	// choice for a component.
	choose func(what string, can []string) string
	forced map[string]string
	// committedBeforeCrash returns how many of n batches a crashing agent manages to commit.
	committedBeforeCrash func(n int) int

	kv          map[string][]byte
	last        map[ID]*Record // the last version written, even if since removed from Consul
	seen        map[ID]int     // the progress that users have seen
	tasks       []Action
	responses   []Answer
	lastReplyID int

	gangs        map[ID]*gang.Status
	specs        map[ID][]byte
	changedGangs []ID // videos whose gangs have changed
	published    map[ID]bool
	archive      map[ID]Record
	received     map[string][]Delivery // by URL
	urls         []string              // registered by tenant "a"
	subscribers  []string              // from the last Subscribe action
	steps        int                   // the number of steps of each gang
}

func chooseNormal(_ string, outcomes []string) string { return outcomes[0] }

var noon = time.Date(2026, 12, 19, 12, 0, 0, 0, time.UTC)

func newWorld(t rapid.TB) *world {
	w := &world{
		t: t, now: noon, choose: chooseNormal, forced: make(map[string]string), committedBeforeCrash: func(n int) int { return n }, steps: 8,
		cfg: Config{
			MaxLive: 100_000, MaxEnded: 1000, Keep: 30 * 24 * time.Hour, ModerationWait: time.Hour, ChargeCancelled: true,
			NextSend: func(_ int, first, now time.Time, _ time.Duration, _ float64) (time.Time, bool) {
				return now.Add(time.Minute), now.Sub(first) < 7*24*time.Hour
			},
		},
		kv: make(map[string][]byte), last: make(map[ID]*Record), seen: make(map[ID]int),
		gangs: make(map[ID]*gang.Status), specs: make(map[ID][]byte), published: make(map[ID]bool),
		archive: make(map[ID]Record), received: make(map[string][]Delivery),
	}
	w.restart()
	return w
}

// restart builds a new state machine from the records in Consul, as a new leader does.
func (w *world) restart() {
	var snapshot Found
	for _, key := range slices.Sorted(maps.Keys(w.kv)) {
		var err error
		switch value := w.kv[key]; {
		case strings.HasPrefix(key, Prefix):
			err = decodeInto(&snapshot.Videos, Decode)(key, value)
		case strings.HasPrefix(key, UsagePrefix):
			err = decodeInto(&snapshot.Usage, DecodeUsage)(key, value)
		case strings.HasPrefix(key, EndpointPrefix):
			err = decodeInto(&snapshot.Endpoints, DecodeEndpoint)(key, value)
		default:
			err = decodeInto(&snapshot.Deliveries, DecodeDelivery)(key, value)
		}
		if err != nil {
			w.t.Fatalf("the desk wrote what it cannot read: %v", err)
		}
	}
	w.tasks = nil
	w.machine = NewDesk(w.cfg, w.now, snapshot)
	w.changedGangs = w.machine.Live()
}

func decodeInto[T any](to *[]*T, decode func(string, []byte) (*T, error)) func(string, []byte) error {
	return func(key string, value []byte) error {
		r, err := decode(key, value)
		*to = append(*to, r)
		return err
	}
}

func (w *world) outcome(component string, outcomes ...string) string {
	if forced := w.forced[component]; forced != "" {
		return forced
	}
	return w.choose(component, outcomes)
}

// step runs a step, commits its batches and dispatches its actions, unless the agent crashes in between.
func (w *world) step(inputs ...Input) {
	w.t.Helper()
	out := w.machine.Step(w.now, inputs...)
	written := len(out.Batches)
	crash := w.outcome("the agent", "lives", "lives on", "lives still", "dies") == "dies"
	if crash {
		written = w.committedBeforeCrash(len(out.Batches))
	}
	for _, batch := range out.Batches[:written] {
		w.commit(batch)
	}
	if crash {
		w.restart()
		w.step(Tick{})
		return
	}
	for _, a := range out.Actions {
		w.dispatch(a)
	}
	w.check()
}

func (w *world) commit(batch gang.Batch) {
	size := 0
	keys := make(map[string]bool)
	for _, c := range batch {
		size += len(c.Key) + len(c.Value)
		if old, is := w.kv[c.Key]; keys[c.Key] || c.Create && is {
			w.t.Fatalf("%s is written twice, over %s", c.Key, old)
		}
		keys[c.Key] = true
		if id, is := strings.CutPrefix(c.Key, Prefix); is {
			w.checkWrite(ID(id), c)
		}
		w.kv[c.Key] = c.Value
		if c.Value == nil {
			delete(w.kv, c.Key)
		}
	}
	if len(batch) > gang.MaxBatch || size > gang.MaxBatchBytes {
		w.t.Fatalf("%d changes of %d bytes are to become durable together", len(batch), size)
	}
}

// checkWrite validates a write to a video's record against the previous version.
func (w *world) checkWrite(id ID, c gang.Change) {
	old := w.last[id]
	if c.Value == nil {
		if _, kept := w.archive[id]; !kept && !old.Deleted {
			w.t.Fatalf("%s leaves Consul, and nobody else has it", id)
		}
		return
	}
	r, err := Decode(c.Key, c.Value)
	if err != nil {
		w.t.Fatalf("%v", err)
	}
	w.last[id] = r
	if g := w.gangs[id]; r.State.Terminal() && g != nil && !g.State.Terminal() {
		w.t.Fatalf("%s is %s while its gang is %s", id, r.State, g.State)
	}
	if r.Deleted && r.State.Terminal() && bytes.Contains(c.Value, []byte("a sea")) {
		w.t.Fatalf("what was deleted can be read: %s", c.Value)
	}
	if old == nil {
		return
	}
	if old.State.Terminal() && (r.State != old.State || r.Cost != old.Cost || r.Ended != old.Ended) {
		w.t.Fatalf("%s was %s, and is %s", id, old.State, r.State)
	}
	if r.Progress < old.Progress || r.GPUMillis < old.GPUMillis || r.Deleted != old.Deleted && old.Deleted {
		w.t.Fatalf("%s goes back: %s, after %s", id, c.Value, gang.Encode(old))
	}
}

// dispatch handles an action as the service does: responses immediately, and tasks later.
func (w *world) dispatch(a Action) {
	switch a := a.(type) {
	case Answer:
		w.responses = append(w.responses, a)
	case Fault:
		w.t.Fatalf("%v", a.Err)
	case Publish:
		if r := w.last[a.ID]; r.State != Publishing || r.Deleted {
			w.t.Fatalf("%s is published, and is %s, deleted: %t", a.ID, r.State, r.Deleted)
		}
		w.tasks = append(w.tasks, a)
	case Subscribe:
		w.subscribers = a.Tenants
	case Changed, Note:
	default:
		w.tasks = append(w.tasks, a)
	}
}

// runTask runs the i-th pending task, unless an earlier task for the same video is pending.
func (w *world) runTask(i int) {
	a := w.tasks[i]
	if id := videoOf(a); id != "" && slices.IndexFunc(w.tasks, func(o Action) bool { return videoOf(o) == id }) < i {
		return
	}
	w.tasks = slices.Delete(w.tasks, i, i+1)
	if in := w.perform(a); in != nil {
		w.step(in)
	}
}

func videoOf(a Action) ID {
	switch a := a.(type) {
	case Review:
		return a.ID
	case StartGang:
		return a.ID
	case StopGang:
		return a.ID
	case Inspect:
		return a.ID
	case Publish:
		return a.ID
	case Erase:
		return a.ID
	case Forget:
		return a.ID
	case Archive:
		return a.Record.ID
	}
	return ""
}

var errUnavailable = errors.New("it does not answer")

// perform executes a task, and returns its result. A task whose response is lost has still taken effect.
func (w *world) perform(a Action) Input {
	switch a := a.(type) {
	case Review:
		verdict := Verdict{Stage: "input", At: w.now.UnixMilli()}
		switch w.outcome("moderation", "passes it", "is away", "flags it") {
		case "is away":
			return Reviewed{ID: a.ID, Err: ErrNotModerated}
		case "cannot fetch the image":
			return Reviewed{ID: a.ID, Err: ErrStoreOutage}
		case "flags it":
			verdict.Flagged = true
		}
		return Reviewed{ID: a.ID, Verdict: verdict}
	case StartGang:
		return Started{a.ID, w.submit(a)}
	case StopGang:
		return Stopped{a.ID, w.stop(a.ID)}
	case Inspect:
		return w.inspect(a)
	case Send:
		return Sent{a.Delivery.ID, w.deliver(a)}
	}
	outcome := w.outcome("the blob store", "does it", "does it unheard", "is away")
	if outcome != "is away" {
		w.store(a)
	}
	var err error
	if outcome != "does it" {
		err = errUnavailable
	}
	switch a := a.(type) {
	case Publish:
		return Published{a.ID, err}
	case Erase:
		return Erased{a.ID, err}
	case Archive:
		return Archived{a.Record.ID, err}
	}
	return nil
}

// store applies a task's effect to the blob store. An erased video cannot be published later.
func (w *world) store(a Action) {
	switch a := a.(type) {
	case Publish:
		if _, erased := w.published[a.ID]; !erased {
			w.published[a.ID] = true
		}
	case Erase:
		w.published[a.ID] = false
		delete(w.archive, a.ID)
	case Archive:
		w.archive[a.Record.ID] = a.Record
	}
}

func (w *world) submit(a StartGang) error {
	outcome := w.outcome("the scheduler", "takes it", "takes it unheard", "is away", "refuses")
	spec := gang.Encode(a.Spec)
	if known := w.specs[a.ID]; known != nil && !bytes.Equal(known, spec) {
		w.t.Fatalf("%s is to be made by another gang: %s, after %s", a.ID, spec, known)
	}
	switch {
	case outcome == "is away":
		return errUnavailable
	case w.gangs[a.ID] == nil && outcome == "refuses":
		return gang.Refuse("no node has so many GPUs")
	case w.gangs[a.ID] == nil:
		w.specs[a.ID] = spec
		w.gangs[a.ID] = &gang.Status{Record: gang.Record{ID: a.ID.GangID(), State: gang.Queued}}
	}
	w.changedGangs = append(w.changedGangs, a.ID)
	if outcome == "takes it unheard" {
		return errUnavailable
	}
	return nil
}

func (w *world) stop(id ID) error {
	g := w.gangs[id]
	switch {
	case w.outcome("the scheduler", "takes it", "is away") == "is away":
		return errUnavailable
	case g == nil:
		return gang.ErrNotFound
	case g.State.Terminal():
		return gang.ErrTerminal
	}
	g.Target = gang.Cancelled
	return nil
}

func (w *world) inspect(a Inspect) Input {
	in := Inspected{ID: a.ID, Files: a.Made, Verdict: Verdict{Stage: "output", At: w.now.UnixMilli()}}
	switch w.outcome("the video", "is good", "is not", "is flagged", "cannot be read", "is not moderated") {
	case "is not":
		in.Failure = &Failure{CodeInvalidOutput, "all of it is black"}
	case "is flagged":
		in.Verdict.Flagged = true
	case "cannot be read":
		in.Err = errUnavailable
	case "is not moderated":
		in.Err = ErrNotModerated
	}
	return in
}

func (w *world) deliver(a Send) SendResult {
	outcome := w.outcome(a.URL, "hears it", "hears it unheard", "is down", "is busy")
	switch outcome {
	case "is down":
		return SendResult{Status: 503, Err: "no"}
	case "is gone":
		return SendResult{Status: 410, Gone: true}
	case "is busy":
		return SendResult{Busy: true}
	}
	for _, before := range w.received[a.URL] {
		if before.Video == a.Delivery.Video && (before.Type == a.Delivery.Type) != (before.Event == a.Delivery.Event) {
			w.t.Fatalf("%s of %s is the event %s, and was %s", a.Delivery.Type, a.Delivery.Video, a.Delivery.Event, before.Event)
		}
	}
	w.received[a.URL] = append(w.received[a.URL], a.Delivery)
	return SendResult{Status: 200, Delivered: outcome == "hears it"}
}

// advanceGang moves a gang one step forward, in place of the scheduler.
func (w *world) advanceGang(id ID) {
	g := w.gangs[id]
	switch {
	case g.State.Terminal():
		return
	case g.Target != "":
		g.State = gang.Cancelled
	case g.State == gang.Queued:
		g.State = gang.Running
		g.Attempt++
	default:
		w.advanceRunningGang(g)
	}
	w.changedGangs = append(w.changedGangs, id)
}

func (w *world) advanceRunningGang(g *gang.Status) {
	done := 0
	if g.Progress != nil {
		done = g.Progress.Step
	}
	g.GPUMillis += 1500
	switch outcome := w.outcome("the gang", "steps", "is preempted", "loses all", "fails", "is stopped by an operator"); {
	case outcome == "is preempted":
		g.State = gang.Queued
	case outcome == "loses all":
		g.State = gang.Queued
		g.Progress = nil
		g.Failures++
	case outcome == "fails":
		g.State = gang.Failed
		g.Why = "out of memory"
	case outcome == "is stopped by an operator":
		g.State = gang.Cancelled
	case done == w.steps:
		g.State = gang.Succeeded
		g.Artifact = &gang.Artifact{Key: "artifacts/" + string(g.ID) + "/x.mp4"}
	default:
		g.Progress = &gang.Progress{Step: done + 1, Steps: w.steps}
	}
}

// reportGangChange passes the status of the first changed gang to the state machine.
func (w *world) reportGangChange() {
	if len(w.changedGangs) == 0 {
		return
	}
	id := w.changedGangs[0]
	w.changedGangs = w.changedGangs[1:]
	if g := w.gangs[id]; g == nil {
		w.step(GangGone{id})
	} else {
		w.step(GangSeen{id, *g})
	}
}

func (w *world) tick(pause time.Duration) {
	w.now = w.now.Add(pause)
	w.step(Tick{})
}

// settle runs the simulation until nothing more can happen without time passing.
func (w *world) settle() {
	for range 100_000 {
		if !w.advance() {
			return
		}
	}
	w.t.Fatalf("there is no end of it: %v", w.tasks)
}

// advance runs the next simulated event, and returns false if there is none.
func (w *world) advance() bool {
	switch {
	case len(w.tasks) > 0:
		w.runTask(0)
		return true
	case len(w.changedGangs) > 0:
		w.reportGangChange()
		return true
	}
	moved := false
	for _, id := range w.sortedGangs() {
		moved = moved || !w.gangs[id].State.Terminal()
		w.advanceGang(id)
	}
	return moved
}

func (w *world) sortedGangs() []ID { return slices.Sorted(maps.Keys(w.gangs)) }

var secret = gang.SealKey("a secret")

// request returns a record as the service passes it to Create. The same key gives the same request.
func request(tenant, key string, change func(*Request)) Record {
	r := Record{Tenant: tenant, ID: NewID(secret, tenant, key), Seed: 7, WebhookSecret: "whsec_x", Request: Request{Prompt: "a sea, " + key}}
	if change != nil {
		change(&r.Request)
	}
	plan, err := models.Plan(&r.Request)
	if err != nil {
		panic(err)
	}
	r.Sum = r.Request.Sum(tenant)
	r.Plan = *plan
	return r
}

// call sends a request, and returns its response. It returns false if the agent crashed before responding.
func (w *world) call(in func(reply int) Input) (Answer, bool) {
	w.t.Helper()
	w.lastReplyID++
	w.responses = nil
	w.step(in(w.lastReplyID))
	if len(w.responses) == 0 {
		return Answer{}, false
	}
	if len(w.responses) > 1 || w.responses[0].Reply != w.lastReplyID {
		w.t.Fatalf("request %d is answered by %v", w.lastReplyID, w.responses)
	}
	return w.responses[0], true
}

func (w *world) create(r Record) (Answer, bool) {
	return w.call(func(reply int) Input { return Create{Record: r, Reply: reply} })
}

func (w *world) cancel(id ID) (Answer, bool) {
	return w.call(func(reply int) Input { return Cancel{id, reply} })
}

func (w *world) delete(id ID) (Answer, bool) {
	return w.call(func(reply int) Input { return Delete{id, reply} })
}

// check verifies that the state machine's memory agrees with the records in Consul, and respects the tenant limits.
func (w *world) check() {
	w.t.Helper()
	type sums struct {
		live, active, waiting int
		promised              Money
		promisedMs            int64
	}
	all := make(map[string]sums)
	live := 0
	for id, v := range w.machine.videos {
		r := &v.rec
		if !bytes.Equal(gang.Encode(r), w.kv[Key(id)]) {
			w.t.Fatalf("the desk has %s, and Consul %s", gang.Encode(r), w.kv[Key(id)])
		}
		if view, err := w.machine.View(id); err == nil {
			if view.Progress < w.seen[id] {
				w.t.Fatalf("%s had %d %%, and has %d", id, w.seen[id], view.Progress)
			}
			w.seen[id] = view.Progress
		}
		if r.State.Terminal() {
			continue
		}
		live++
		s := all[r.Tenant]
		s.live++
		s.promised += r.Plan.Cost
		s.promisedMs += max(0, r.Plan.gpuMillis()-r.GPUMillis)
		if r.State == Queued {
			s.waiting++
		} else {
			s.active++
		}
		all[r.Tenant] = s
	}
	for name, t := range w.machine.tenants {
		got := sums{t.live, t.active, t.waiting.Len(), t.reservedCost, t.reservedMillis}
		if got != all[name] {
			w.t.Fatalf("tenant %s has %v by its records, and %v by the desk", name, all[name], got)
		}
		l := t.limits
		var today Usage
		if u := t.days[DayOf(w.machine.now)]; u != nil {
			today = u.Usage
		}
		if l.Live > 0 && t.live > l.Live || l.Active > 0 && t.active > l.Active || l.Spend > 0 && today.Cost+t.reservedCost > l.Spend {
			w.t.Fatalf("tenant %s has %v of %v, and spent %s", name, got, l, today.Cost)
		}
		if t.waiting.Len() > 0 && (l.Active == 0 || t.active < l.Active) {
			w.t.Fatalf("a video of tenant %s waits for nothing: %v", name, got)
		}
	}
	if live != w.machine.live {
		w.t.Fatalf("%d videos live, and %d by the desk", live, w.machine.live)
	}
}

// checkAccounts verifies that each video is charged once, and that all GPU time appears in a tenant's usage.
func (w *world) checkAccounts() {
	want, got := make(map[string]Usage), make(map[string]Usage)
	for _, r := range w.last {
		u := want[r.Tenant]
		u.GPUMillis += r.GPUMillis
		u.Cost += r.Cost
		switch {
		case r.State == Succeeded:
			u.Videos++
		case r.State.Terminal():
			u.Others++
		}
		if r.State == Succeeded && r.Cost != r.Plan.Cost || r.State != Succeeded && r.State != Cancelled && r.Cost != 0 || r.Cost > r.Plan.Cost {
			w.t.Fatalf("%s is %s, and costs %s of %s", r.ID, r.State, r.Cost, r.Plan.Cost)
		}
		want[r.Tenant] = u
	}
	for key, value := range w.kv {
		if !strings.HasPrefix(key, UsagePrefix) {
			continue
		}
		day, err := DecodeUsage(key, value)
		if err != nil {
			w.t.Fatalf("%v", err)
		}
		u := got[day.Tenant]
		u.GPUMillis = u.GPUMillis + day.GPUMillis
		u.Cost = u.Cost + day.Cost
		u.Videos = u.Videos + day.Videos
		u.Others = u.Others + day.Others
		got[day.Tenant] = u
	}
	unused := func(_ string, u Usage) bool { return u == Usage{} }
	maps.DeleteFunc(want, unused)
	maps.DeleteFunc(got, unused)
	if !maps.Equal(want, got) {
		w.t.Fatalf("tenants are to be charged %v, and are %v", want, got)
	}
}

// checkEnd verifies the properties that hold once the simulation has settled.
func (w *world) checkEnd() {
	for _, id := range slices.Sorted(maps.Keys(w.last)) {
		r := w.last[id]
		if !r.State.Terminal() {
			w.t.Fatalf("there is no end of %s: %s", id, gang.Encode(r))
		}
		if g := w.gangs[id]; g != nil && !g.State.Terminal() {
			w.t.Fatalf("%s is %s, and its gang lives", id, r.State)
		}
		if shown := r.State == Succeeded && !r.Deleted; shown != w.published[id] {
			w.t.Fatalf("%s is %s, deleted: %t, and published: %t", id, r.State, r.Deleted, w.published[id])
		}
		if _, kept := w.archive[id]; kept && r.Deleted {
			w.t.Fatalf("%s was deleted, and is in the archive", id)
		}
		if !r.Deleted {
			w.checkEvents(r)
		}
	}
	w.checkAccounts()
}

// The webhook URLs. Tenant "a" registers the first two, for all events and for final events. Requests name the third.
const (
	allEventsURL   = "https://all.example"
	finalEventsURL = "https://ends.example"
	requestURL     = "https://itself.example"
)

func (w *world) checkEvents(r *Record) {
	finalEvent := EventFailed
	if r.State == Succeeded {
		finalEvent = EventCompleted
	}
	want := make(map[string][]string)
	if r.Tenant == "a" {
		want[finalEventsURL] = []string{finalEvent}
		want[allEventsURL] = []string{finalEvent}
		if r.Started != 0 {
			want[allEventsURL] = []string{EventInProgress, finalEvent}
		}
	}
	if r.Request.Webhook != "" {
		want[requestURL] = []string{finalEvent}
	}
	for _, url := range append(w.urls, requestURL) {
		var received []string
		for _, s := range w.received[url] {
			if s.Video == r.ID && !slices.Contains(received, s.Type) {
				received = append(received, s.Type)
			}
		}
		if !slices.Equal(received, want[url]) {
			w.t.Fatalf("%s heard %v of %s, want %v", url, received, r.ID, want[url])
		}
	}
}

func (w *world) register(urls ...string) {
	w.urls = urls
	for i, url := range urls {
		e := Endpoint{ID: fmt.Sprintf("we_%d", i), Tenant: "a", URL: url, Secrets: []string{"whsec_a"}, Made: 1}
		if url == allEventsURL {
			e.Events = Events
		}
		if a, _ := w.call(func(reply int) Input { return Register{e, reply} }); a.Err != nil {
			w.t.Fatalf("%v", a.Err)
		}
	}
}

// The invariants hold for any order of events, any failures of dependencies, and agent crashes at any point.
func TestStateMachine_InvariantsHoldUnderRandomFaults(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(t)
		w.cfg.MaxEnded = 3
		w.cfg.Limits = map[string]Limits{"a": {Live: 6, Active: 2, Spend: 4 * moneyUnit}, "b": {Active: 3}}
		w.restart()
		w.register(allEventsURL, finalEventsURL)
		w.choose = func(what string, outcomes []string) string {
			if rapid.IntRange(0, 9).Draw(t, "?") < 8 {
				return outcomes[0]
			}
			return rapid.SampledFrom(outcomes).Draw(t, what)
		}
		w.committedBeforeCrash = func(n int) int { return rapid.IntRange(0, n).Draw(t, "written") }
		drawVideo := func(t *rapid.T) ID {
			if len(w.last) == 0 {
				t.Skip("there is no video")
			}
			return rapid.SampledFrom(slices.Sorted(maps.Keys(w.last))).Draw(t, "of")
		}
		t.Repeat(map[string]func(*rapid.T){
			"ask":      func(t *rapid.T) { w.createRandom(t) },
			"ask more": func(t *rapid.T) { w.createRandom(t) },
			"cancel":   func(t *rapid.T) { w.cancel(drawVideo(t)) },
			"delete":   func(t *rapid.T) { w.delete(drawVideo(t)) },
			"work": func(t *rapid.T) {
				for range rapid.IntRange(1, 10).Draw(t, "tasks") {
					if len(w.tasks) > 0 {
						w.runTask(rapid.IntRange(0, len(w.tasks)-1).Draw(t, "task"))
					}
				}
			},
			"gangs": func(t *rapid.T) {
				for _, id := range w.sortedGangs() {
					w.advanceGang(id)
				}
				for range rapid.IntRange(0, len(w.changedGangs)).Draw(t, "looks") {
					w.reportGangChange()
				}
			},
			"go on": func(t *rapid.T) {
				for range rapid.IntRange(1, 40).Draw(t, "moments") {
					w.advance()
				}
			},
			"time": func(t *rapid.T) {
				pause := rapid.SampledFrom([]time.Duration{time.Millisecond, time.Second, time.Minute, time.Hour, -time.Minute}).Draw(t, "pause")
				if pause < 0 && DayOf(w.now.Add(pause)) != DayOf(w.now) {
					t.Skip("a day's limits would count twice")
				}
				w.tick(pause)
			},
			"late news": func(t *rapid.T) {
				id := drawVideo(t)
				if w.gangs[id] == nil {
					t.Skip("it has no gang")
				}
				if w.gangs[id].State.Terminal() && !w.isArchiving(id) {
					w.gangs[id].GPUMillis += 100
				}
				w.changedGangs = append(w.changedGangs, id)
			},
			"": func(*rapid.T) { w.checkAccounts() },
		})
		w.choose = chooseNormal
		for range 10 {
			w.settle()
			w.tick(2 * time.Minute)
		}
		w.settle()
		w.checkEnd()
	})
}

// isArchiving reports whether a video is being archived, or has been. GPU time reported from then on would reach the
// tenant's usage, but not the archived copy.
func (w *world) isArchiving(id ID) bool {
	_, kept := w.archive[id]
	return kept || slices.ContainsFunc(w.tasks, func(a Action) bool {
		archive, is := a.(Archive)
		return is && archive.Record.ID == id
	})
}

// createRandom requests a new video or retries a request, either with its idempotency key or without one, as SDKs do.
func (w *world) createRandom(t *rapid.T) {
	tenant := rapid.SampledFrom([]string{"a", "b"}).Draw(t, "tenant")
	key := fmt.Sprint(rapid.IntRange(0, 12).Draw(t, "key"))
	r := request(tenant, key, func(r *Request) {
		if key > "5" {
			r.Webhook = requestURL
			r.DeadlineSeconds = 7200
		}
	})
	if _, kept := w.archive[r.ID]; kept && !w.machine.Knows(r.ID) {
		return // the service responds from the archive
	}
	before := w.last[r.ID]
	if before != nil && !w.machine.Knows(r.ID) {
		return // it was deleted long ago
	}
	again := before != nil && !before.Deleted && w.now.UnixMilli()-before.Accepted < 60_000
	in := Create{Record: r}
	if again && rapid.Bool().Draw(t, "without its key") {
		in.Again = true
		in.Record.ID = NewID(secret, tenant, "drawn")
	}
	a, responded := w.call(func(reply int) Input { in.Reply = reply; return in })
	var limit *LimitError
	switch {
	case !responded || errors.As(a.Err, &limit) && before == nil:
	case before != nil && before.Deleted:
		if !errors.Is(a.Err, ErrKeyTaken) {
			t.Fatalf("a key whose video was deleted: %v", a.Err)
		}
	case a.Err != nil || a.Video.ID != r.ID || a.Replayed != (before != nil):
		t.Fatalf("asked for %s, before: %t, and got %s, replayed: %t, %v", r.ID, before != nil, cmp.Or(a.Video.ID, "nothing"), a.Replayed, a.Err)
	}
}

package video

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// world simulates the environment of a StateMachine: the service that runs it, Consul, the scheduler, moderation, the
// blob store, the archive and webhook receivers. It validates each committed record against its previous version.
type world struct {
	t       rapid.TB
	now     time.Time
	cfg     Config
	machine *StateMachine
	// choose picks one of the possible outcomes of an operation. The first is the normal one. forced overrides the
	// choice for a component.
	choose func(what string, can []string) string
	forced map[string]string
	// committedBeforeCrash returns how many of n batches a crashing agent manages to commit.
	committedBeforeCrash func(n int) int

	kv           map[string][]byte
	lastWritten  map[ID]*Record // the last version written, even if since removed from Consul
	seenProgress map[ID]int     // the progress that users have seen
	tasks        []Action
	responses    []Response
	lastReplyID  int

	gangs        map[gang.ID]*ganginfo.Status
	specs        map[gang.ID][]byte
	changedGangs []gang.ID
	published    map[ID]bool
	archive      map[ID]Record
	received     map[string][]Delivery // keyed by URL
	urls         []string              // registered by tenant "a"
	subscribers  []string              // from the last Subscribe action
	steps        int                   // the number of steps of each gang
	// renderer, if set, decides where gangs run and how they end, instead of choose.
	renderer *renderer
	// unchecked skips the invariants after each step, whose cost grows with the number of videos.
	unchecked bool
}

func chooseNormal(_ string, outcomes []string) string { return outcomes[0] }

var noon = time.Date(2026, 12, 19, 12, 0, 0, 0, time.UTC)

func newWorld(t rapid.TB) *world {
	w := &world{
		t: t, now: noon, choose: chooseNormal, forced: make(map[string]string), committedBeforeCrash: func(n int) int { return n }, steps: 8,
		cfg: Config{
			MaxLive: 100_000, MaxEnded: 1000, Retention: 30 * 24 * time.Hour, ModerationWait: time.Hour, ChargeCancelled: true,
			NextSend: func(_ int, first, now time.Time, _ time.Duration, _ float64) (time.Time, bool) {
				return now.Add(time.Minute), now.Sub(first) < 7*24*time.Hour
			},
		},
		kv: make(map[string][]byte), lastWritten: make(map[ID]*Record), seenProgress: make(map[ID]int),
		gangs: make(map[gang.ID]*ganginfo.Status), specs: make(map[gang.ID][]byte), published: make(map[ID]bool),
		archive: make(map[ID]Record), received: make(map[string][]Delivery),
	}
	w.restart()
	return w
}

// restart builds a new state machine from the records in Consul, as a new leader does.
func (w *world) restart() {
	var snapshot Snapshot
	for _, key := range slices.Sorted(maps.Keys(w.kv)) {
		var err error
		switch value := w.kv[key]; {
		case strings.HasPrefix(key, Prefix):
			err = decodeInto(&snapshot.Videos, Decode)(key, value)
		case strings.HasPrefix(key, UsagePrefix):
			err = decodeInto(&snapshot.Usage, DecodeUsage)(key, value)
		case strings.HasPrefix(key, TrialPrefix):
			err = decodeInto(&snapshot.Trials, DecodeTrial)(key, value)
		case strings.HasPrefix(key, EndpointPrefix):
			err = decodeInto(&snapshot.Endpoints, DecodeEndpoint)(key, value)
		default:
			err = decodeInto(&snapshot.Deliveries, DecodeDelivery)(key, value)
		}
		if err != nil {
			w.t.Fatalf("cannot decode a stored record: %v", err)
		}
	}
	w.tasks = nil
	w.machine = NewStateMachine(w.cfg, w.now, snapshot)
	w.changedGangs = w.machine.LiveGangs()
}

func decodeInto[T any](to *[]*T, decode func(string, []byte) (*T, error)) func(string, []byte) error {
	return func(key string, value []byte) error {
		r, err := decode(key, value)
		*to = append(*to, r)
		return err
	}
}

// outcome returns the outcome of a component's next operation: the forced one if there is one, or else the chosen one.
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
	crash := w.outcome("the agent", "survives", "survives (2)", "survives (3)", "crashes") == "crashes"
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
	if !w.unchecked {
		w.checkInvariants()
	}
}

func (w *world) commit(batch gang.Batch) {
	size := 0
	keys := make(map[string]bool)
	for _, c := range batch {
		size += len(c.Key) + len(c.Value)
		if old, ok := w.kv[c.Key]; keys[c.Key] || c.Create && ok {
			w.t.Fatalf("%s is written twice in one transaction, or created although it exists as %s", c.Key, old)
		}
		keys[c.Key] = true
		if id, ok := strings.CutPrefix(c.Key, Prefix); ok {
			w.checkWrite(ID(id), c)
		}
		w.kv[c.Key] = c.Value
		if c.Value == nil {
			delete(w.kv, c.Key)
		}
	}
	if len(batch) > gang.MaxBatch || size > gang.MaxBatchBytes {
		w.t.Fatalf("a transaction has %d changes and %d bytes, which exceeds the limit", len(batch), size)
	}
}

// dispatch handles an action as the service does: responses immediately, and tasks later.
func (w *world) dispatch(a Action) {
	switch a := a.(type) {
	case Response:
		w.responses = append(w.responses, a)
	case InternalError:
		w.t.Fatalf("%v", a.Err)
	case Publish:
		if r := w.lastWritten[a.ID]; r.State != Publishing || r.Deleted {
			w.t.Fatalf("Publish for %s, which is %s, deleted = %t; want a publishing video that is not deleted", a.ID, r.State, r.Deleted)
		}
		w.tasks = append(w.tasks, a)
	case Subscribe:
		w.subscribers = a.Tenants
	case Changed, Log:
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
	case Purge:
		return a.ID
	case Archive:
		return a.Record.ID
	}
	return ""
}

// reportGangChange passes the status of the first changed gang to the state machine.
func (w *world) reportGangChange() {
	if len(w.changedGangs) == 0 {
		return
	}
	gangID := w.changedGangs[0]
	id, _ := FromGangID(gangID)
	w.changedGangs = w.changedGangs[1:]
	if g := w.gangs[gangID]; g == nil {
		w.step(GangMissing{id, gangID})
	} else {
		w.step(GangUpdated{id, *g})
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
	w.t.Fatalf("the simulation does not settle: %v", w.tasks)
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

func (w *world) sortedGangs() []gang.ID { return slices.Sorted(maps.Keys(w.gangs)) }

var secret = gang.SealKey("a secret")

// request returns a record as the service passes it to Create. The same key yields the same request.
func request(tenant, key string, change func(*Request)) Record {
	r := Record{Tenant: tenant, ID: NewID(secret, tenant, key), Seed: 7, WebhookSecret: "whsec_x", Request: Request{Prompt: "a sea, " + key}}
	if change != nil {
		change(&r.Request)
	}
	plan, err := testCatalog.Plan(&r.Request)
	if err != nil {
		panic(err)
	}
	r.Sum = r.Request.Sum(tenant)
	r.Plan = *plan
	return r
}

// call sends a request, and returns its response. It returns false if the agent crashed before responding.
func (w *world) call(in func(reply int) Input) (Response, bool) {
	w.t.Helper()
	w.lastReplyID++
	w.responses = nil
	w.step(in(w.lastReplyID))
	if len(w.responses) == 0 {
		return Response{}, false
	}
	if len(w.responses) > 1 || w.responses[0].ReplyID != w.lastReplyID {
		w.t.Fatalf("request %d got the responses %v", w.lastReplyID, w.responses)
	}
	return w.responses[0], true
}

func (w *world) create(r Record) (Response, bool) {
	return w.call(func(reply int) Input { return Create{Record: r, ReplyID: reply} })
}

func (w *world) cancel(id ID) (Response, bool) {
	return w.call(func(reply int) Input { return Cancel{id, reply} })
}

func (w *world) delete(id ID) (Response, bool) {
	return w.call(func(reply int) Input { return Delete{id, reply} })
}

// The webhook URLs. Tenant "a" registers the first two, for all events and for final events. Requests name the third.
const (
	allEventsURL   = "https://all.example"
	finalEventsURL = "https://ends.example"
	requestURL     = "https://request.example"
)

func (w *world) register(urls ...string) {
	w.urls = urls
	for i, url := range urls {
		e := Endpoint{ID: fmt.Sprintf("we_%d", i), Tenant: "a", URL: url, Secrets: []string{"whsec_a"}, Created: 1}
		if url == allEventsURL {
			e.Events = Events
		}
		if resp, _ := w.call(func(reply int) Input { return Register{e, reply} }); resp.Err != nil {
			w.t.Fatalf("%v", resp.Err)
		}
	}
}

func (w *world) mustCreate(r Record) ID {
	w.t.Helper()
	resp, _ := w.create(r)
	if resp.Err != nil || resp.Replayed {
		w.t.Fatalf("create: %v, replayed: %t", resp.Err, resp.Replayed)
	}
	return resp.Video.ID
}

func (w *world) requireState(id ID, want State) {
	w.t.Helper()
	if v, err := w.machine.View(id); err != nil || v.State != want {
		w.t.Fatalf("%s is %s, %v; want it %s", id, v.State, err, want)
	}
}

// runUntil runs the simulation until a video is in the given state.
func (w *world) runUntil(id ID, want State) {
	w.t.Helper()
	for w.lastWritten[id].State != want {
		if !w.advance() {
			w.t.Fatalf("%s never became %s; its state is %s", id, want, w.lastWritten[id].State)
		}
	}
}

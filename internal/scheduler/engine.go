package scheduler

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/warmpool"
)

// Engine holds the cluster, the queue, and who is placed where.
type Engine struct {
	cfg      Config
	cluster  *cluster.Cluster
	ledger   *fairshare.Ledger
	placer   *placement.Placer
	calendar *reservation.Calendar
	selector *preemption.Selector
	pools    *warmpool.Planner
	priority priorityGuard
	// uncontended is the result of queueFits at the start of this pass.
	uncontended bool
	// learned holds measured load times; loadsConfigured is set if a model has load or min_warm.
	learned         map[string]time.Duration
	loadsConfigured bool
	// omitWaits suppresses Wait decisions.
	omitWaits bool

	tiers  []*tier // by priority, highest first
	models map[string]Model
	shapes map[string]*shape

	waiting map[gang.ID]*waiter
	resting []*waiter        // those with a NotBefore, which may be over
	runs    map[gang.ID]*run // the newest attempt that holds GPUs
	seats   map[Seat]*seat
	ends    runQueue // runs by expected end
	plans   []*plan

	// now is the time of the event that is applied. round numbers the passes over the
	// queue: a decision makes one or more, and who only looks at the order one too.
	now   time.Time
	round uint64
	// decided is the round in which the last decision ended.
	decided uint64
	// decision is the number of the event that is applied.
	decision uint64
	// room counts the changes that could let a gang start that did not fit before.
	// gained are the nodes where GPUs became free in this event: one more such change,
	// which is none for gangs that do not fit there either (recallFits).
	room   uint64
	gained []*cluster.Node
	// fleet counts the changes of nodes.
	fleet uint64
	// starts counts the starts.
	starts uint64
	// stopped counts the orders to stop. called counts those that were called off, and
	// all else that gives up a reservation on GPUs, or ends a window.
	stopped, called uint64
	// lessRoom and overran say what this decision heard of that moves reservations.
	lessRoom, overran bool
	// passed is about the runs that overran in this event: when the first of them
	// began, if all were let go before gangs that held a reservation, else zero.
	passed time.Time
	// ordered: gangs that had their turn in this round might fare otherwise now, and
	// so get another one.
	ordered bool
	// leaving are the nodes that are to be left, by ID.
	leaving map[string]bool
	leaves  bool // one was added
	// elastic are the runs of gangs that could run at another size, by start.
	elastic []*run
	plansAt []time.Time // when plans were made, within the last minute
	// windows by their beginning, with the next time at which one begins or ends;
	// shut has the nodes that are within one, as they are observed.
	windows     []Window
	windowsTurn time.Time
	shut        map[string]*cluster.Spec
	// unknown: gangs wait whose shape depends on nodes that have not been seen.
	unknown bool
	// head is the gang that all behind it wait for, where nothing goes ahead of a
	// blocked one.
	head *waiter
	// took: something was taken in since the last decision.
	took bool
	// begun are the runs that this decision started.
	begun []*run
	out   []Decision
	// lineup is the gangs that wait in their order, as of the event linedUp.
	lineup  []*waiter
	linedUp uint64

	// heads is a buffer that passes reuse.
	heads heads
	// reclaim is what could be freed for a gang that asks for its guarantee,
	// borrowers those who would be stopped for it.
	reclaim   preemption.Bound
	borrowers []*run
	lenders   []preemption.Candidate // the same with what their end costs
	// looked are the gangs whose codes are to be found anew, limited the tenants
	// that have a cap. spare
	// and changed are memory.
	looked  []*waiter
	spare   []*waiter
	changed []*waiter
	limited []*fairshare.Account

	// Counts of what was cut off, or came to nothing.
	Counts Counts
}

// Counts are what an operator should hear of the engine's bounds.
type Counts struct {
	// BrokenPlans were preemptions whose room was lost before the preemptor had
	// it. CutSearches are those that a bound ended.
	BrokenPlans uint64 `json:"broken_plans,omitempty"`
	CutSearches uint64 `json:"cut_searches,omitempty"`
}

// New makes an engine without nodes.
func New(c Config) *Engine {
	e := &Engine{
		cfg:     c,
		ledger:  fairshare.NewLedger(c.Tenants, c.HalfLife),
		models:  make(map[string]Model),
		shapes:  make(map[string]*shape),
		waiting: make(map[gang.ID]*waiter),
		runs:    make(map[gang.ID]*run),
		seats:   make(map[Seat]*seat),
		leaving: make(map[string]bool),
		shut:    make(map[string]*cluster.Spec),
		learned: make(map[string]time.Duration),
		room:    1,
		fleet:   1,
	}
	e.attach(cluster.New(c.Levels))
	e.configure()
	return e
}

// attach builds the stages that work on a cluster.
func (e *Engine) attach(c *cluster.Cluster) {
	e.cluster = c
	e.placer = placement.New(c, placement.Options{LaneOpening: e.cfg.Opening, FirstFit: e.cfg.Policy.NoTopology})
	e.calendar = reservation.NewCalendar(c, e.placer)
	e.selector = preemption.NewSelector(c, e.placer, e.calendar)
	e.pools = warmpool.NewPlanner(c, e.minWarm())
}

// Cluster gives access to what is where, for reading.
func (e *Engine) Cluster() *cluster.Cluster { return e.cluster }

// ErrUnknown is wrapped where an event names what the engine does not have, and
// ErrPresent where it brings what the engine has.
var (
	ErrUnknown = errors.New("the engine does not know it")
	ErrPresent = errors.New("the engine has it already")
)

// Apply takes in one event, at the time now, and decides until nothing more
// can be decided. An error says what was refused of the event; that part
// changed nothing. Time that goes back counts as standing still.
func (e *Engine) Apply(event Event, now time.Time) ([]Decision, error) {
	refused := e.Take(event, now)
	return e.Decide(), refused
}

// Take is Apply without the decision, which Decide makes once for all that was
// taken in since the last one, as if it had come Together.
func (e *Engine) Take(event Event, now time.Time) error {
	var turned error
	if !e.took {
		e.took = true
		turned = e.open(now)
	}
	return errors.Join(turned, event.apply(e))
}

// Decide follows at least one Take.
func (e *Engine) Decide() []Decision {
	e.took = false
	e.settle()
	e.ledger.Prune(e.now)
	return e.out
}

// open begins a decision: what depends on time alone is brought up to date.
func (e *Engine) open(now time.Time) error {
	if now.After(e.now) || e.now.IsZero() {
		e.now = now
	}
	e.round++
	e.decision++
	e.out, e.begun, e.lessRoom, e.overran, e.ordered = nil, nil, false, false, false
	e.account()
	e.sampleDemand()
	return e.turnWindows()
}

// settle is the way of a decision: what was planned is carried out, what must
// move is told to, then each gang that waits is considered in order. Each that
// fits starts, unless it would move the start of one before it; the first ones
// that do not fit hold a reservation. Codes are found last, by what all that
// left.
func (e *Engine) settle() {
	e.learnShapes()
	e.cluster.Relax()
	e.recallFits()
	e.renewEstimates()
	e.endProtection()
	e.honourPlans()
	e.leaveNodes()
	e.priority = priorityGuard{}
	for pass := 0; ; pass++ {
		e.schedule()
		if !e.unsettled() {
			break
		}
		if pass == maxPasses {
			e.Counts.CutSearches++
			break
		}
	}
	e.tellStarts()
	if !e.omitWaits {
		e.tellCodes()
	}
	e.decided = e.round
}

// maxPasses bounds how often the queue is gone through again because a plan, or
// a tenant at its cap, changed what those before it in the order can have.
const maxPasses = 16

// schedule makes one complete pass over the queue and the elastic gangs.
func (e *Engine) schedule() {
	for {
		e.begin()
		e.uncontended = e.keepsWarm() && e.queueFits()
		if e.considerAll(); e.priority.restart() {
			continue
		}
		if e.grow(); !e.priority.restart() {
			return
		}
	}
}

func (e *Engine) considerAll() {
	e.head = nil
	for _, t := range e.tiers {
		t.reserved, t.first = 0, nil
	}
	order := e.newOrder()
	for w := order.next(); w != nil && !e.priority.abandon; w = order.next() {
		order.seen(w, e.consider(w))
	}
	e.heads = order.heads[:0]
}

// unsettled reports whether those who were considered may have more, or less,
// than was supposed: a gang started behind a blocked one, a run was ordered to
// end sooner, or a start brought a tenant to its cap whose other gangs hold
// reservations.
func (e *Engine) unsettled() bool {
	return e.ordered || slices.ContainsFunc(e.calendar.All(), func(c *reservation.Reservation) bool {
		w := e.ownerOf(c)
		return w != nil && w.plan == nil && e.capped(w)
	})
}

// begin has nobody considered yet, and nothing claimed but for plans: of what
// runs, each end is known by now.
func (e *Engine) begin() {
	e.ordered = false
	e.round++
	e.calendar.Reset(e.now)
	for _, p := range e.plans {
		e.calendar.Add(p.claim(e.waiting[p.owner], e.runs[p.owner]))
	}
}

// consider is what becomes of one gang in its turn.
func (e *Engine) consider(w *waiter) verdict {
	sizes := e.withinCap(w)
	if code := e.standsAside(w, sizes); code != "" {
		return e.waits(w, code)
	}
	if e.excluded(w.shape) {
		e.remember(w, w.shape.sizes, false, "")
		e.waits(w, forRoom)
		return stuck
	}
	if w.Spec.Warmup {
		return e.considerWarmup(w, sizes)
	}
	if w.shape.pooled {
		return e.considerPooled(w, sizes)
	}
	return e.considerAnywhere(w, sizes)
}

// launch starts a gang in its turn.
func (e *Engine) launch(w *waiter, found *placement.Result) verdict {
	if e.outranked(w) {
		return idle
	}
	e.priority.taken(w.tier)
	// Its tenant's usage rises, which can reorder the gangs that were blocked before it.
	passing := len(e.calendar.All()) > len(e.plans)
	e.ordered = e.ordered || passing || e.anyOwed()
	e.start(w, e.steer(w, found))
	e.runs[w.ID].passing = passing
	e.notePassed(w)
	return started
}

// considerAnywhere starts a gang, preempts or reserves, whatever weights that evicts.
func (e *Engine) considerAnywhere(w *waiter, sizes []placement.Size) verdict {
	found, why := e.find(w, sizes)
	if found != nil {
		return e.launch(w, e.sidestep(w, e.evictLeast(w, found)))
	}
	if e.preempt(w, sizes) {
		return e.waits(w, gang.CodeVictims)
	}
	return e.block(w, sizes, why)
}

func (e *Engine) decide(d Decision) { e.out = append(e.out, d) }

func (ev NodeSet) apply(e *Engine) error { return e.setNode(ev.Node) }

// setNode takes in what is observed of a node.
func (e *Engine) setNode(observed cluster.Spec) error {
	old := e.cluster.Node(observed.ID)
	before, had := 0, cluster.Room{}
	if old != nil {
		before, had = old.Usable().Count(), old.Left(cluster.Usable)
	}
	if err := e.cluster.Set(e.heeding(observed)); err != nil {
		return err
	}
	n := e.cluster.Node(observed.ID)
	e.calendar.SetNode(n)
	e.foresee(e.calendar.Timeline(n))
	e.room++
	e.fleet++
	e.lessRoom = e.lessRoom || n.Usable().Count() < before || old != nil && hasLess(had, n.Left(cluster.Usable))
	if isLeft(n) {
		e.leaving[n.ID], e.leaves = true, true
	} else {
		delete(e.leaving, n.ID)
	}
	return nil
}

// isLeft reports whether a node is to be left by what runs there.
func isLeft(n *cluster.Node) bool { return n.Draining || !n.GoneAt.IsZero() }

// hasLess reports whether there is less of something than before.
func hasLess(before, now cluster.Room) bool {
	return now.CPUMHz < before.CPUMHz || now.MemoryMiB < before.MemoryMiB
}

func (ev NodeGone) apply(e *Engine) error {
	n := e.cluster.Node(ev.ID)
	if err := e.cluster.Remove(ev.ID); err != nil {
		return err
	}
	e.calendar.RemoveNode(n)
	delete(e.leaving, ev.ID)
	delete(e.shut, ev.ID)
	e.room++ // what only this node could have run holds nobody back now
	e.fleet++
	e.lessRoom = true
	return nil
}

func (ev Submit) apply(e *Engine) error {
	g := ev.Gang
	if r := e.runs[g.ID]; e.waiting[g.ID] != nil || r != nil && r.attempt >= g.Attempt {
		return fmt.Errorf("queue gang %s for attempt %d: %w", g.ID, g.Attempt, ErrPresent)
	}
	t := e.tierFor(g)
	if t == nil {
		return e.noTier(g.Spec.Tier)
	}
	if !g.Accepted {
		if err := e.CheckTenants(e.now, g.Spec.Tenant); err != nil {
			return err
		}
	}
	w, err := e.newWaiter(g, t)
	if err != nil {
		return err
	}
	e.enqueue(w)
	return nil
}

func (ev Withdraw) apply(e *Engine) error {
	w := e.waiting[ev.ID]
	if w == nil {
		return fmt.Errorf("withdraw gang %s: %w", ev.ID, ErrUnknown)
	}
	if w.plan != nil {
		e.callOff(w.plan)
	}
	e.dequeue(w)
	e.called++ // what it had a reservation on is there for others
	return nil
}

func (ev Release) apply(e *Engine) error {
	s := e.seats[ev.Seat]
	if s == nil {
		return fmt.Errorf("release member %d of gang %s, attempt %d: %w", ev.Seat.Member, ev.Seat.ID, ev.Seat.Attempt, ErrUnknown)
	}
	e.release(ev.Seat, s)
	return nil
}

func (ev Warm) apply(e *Engine) error {
	n := e.cluster.Node(ev.Place.Node)
	if n == nil {
		return fmt.Errorf("note what is warm on node %s: %w", ev.Place.Node, ErrUnknown)
	}
	n.Heat(e.laneKey(ev.Model), cluster.MaskOf(ev.Place.GPUs))
	return nil
}

func (ev Saved) apply(e *Engine) error {
	r := e.runs[ev.ID]
	if r == nil || r.attempt != ev.Attempt {
		return fmt.Errorf("note a checkpoint of gang %s, attempt %d: %w", ev.ID, ev.Attempt, ErrUnknown)
	}
	r.saved = max(r.saved, ev.Done)
	r.tellsSaves = true
	return nil
}

func (Tick) apply(*Engine) error { return nil }

func (ev Together) apply(e *Engine) error {
	var refused []error
	for _, one := range ev {
		refused = append(refused, one.apply(e))
	}
	return errors.Join(refused...)
}

func (e *Engine) tier(name string) *tier {
	for _, t := range e.tiers {
		if t.Name == name {
			return t
		}
	}
	return nil
}

// tierFor is the tier of a gang; one that was accepted under a tier that is no
// more has it back, as the lowest.
func (e *Engine) tierFor(g Gang) *tier {
	t := e.tier(g.Spec.Tier)
	if t == nil && g.Accepted {
		t = newTier(Tier{Name: g.Spec.Tier})
		t.rank = len(e.tiers)
		e.tiers = append(e.tiers, t)
	}
	return t
}

func (e *Engine) tierNames() string {
	var names []string
	for _, t := range e.tiers {
		if e.offers(t.Name) {
			names = append(names, t.Name)
		}
	}
	return strings.Join(names, ", ")
}

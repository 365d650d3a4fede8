package coordinator

import (
	"errors"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Core is the state of one term of one leader.
type Core struct {
	cfg    Config
	now    time.Time
	engine *scheduler.Engine
	gangs  map[gang.ID]*entry
	// spoilt are Restored.Spoilt.
	spoilt []gang.ID
	lanes  map[gang.LaneID]*lane
	byID   []*lane // all lanes, by ID
	nodes  map[string]*node
	// accounts are what was charged to tenants, by name.
	accounts map[string]*account
	windows  map[string]*window
	// quarantines are the GPUs that nobody is to have, by UUID.
	quarantines map[string]*quarantined
	// tokens are those that stand, by ID; tokenEnd is when the next one expires, in Unix
	// milliseconds, 0 where none does.
	tokens   map[string]*token
	tokenEnd int64
	// waited are the last waits of each tier.
	waited map[string]*waits
	// shown are the nodes by the UUIDs that Nomad shows of their GPUs, and
	// holders the lanes by those that Nomad has not got back from them, the newest last.
	shown   map[string][]*node
	holders map[string][]*lane
	changes uint64
	sweep   uint64           // numbers the passes over all deadlines
	listed  bool             // Nomad's nodes have been heard of
	hosts   map[string]*host // by the UUID of each of their GPUs
	// hostsSwept is when those were forgotten last that are gone.
	hostsSwept time.Time
	// templates are those that gangs which have not ended are of.
	templates map[string]*known
	// bySeq lists all gangs by acceptance, and so by their Seq.
	bySeq []*entry
	// live is how many gangs of each tenant have not ended.
	live map[string]int
	// ended are those that have ended, by their end. The first leaving of them are on
	// their way to the archive; unarchived says when to try those again that failed.
	ended      []*entry
	leaving    int
	unarchived map[gang.ID]time.Time
	// expireAt is when to look again for what has been in the archive for long enough.
	expireAt time.Time
	// forgotten are lanes of which late news may still come.
	forgotten map[gang.LaneID]pastLane
	strays    map[gang.LaneID]stray
	// resting are the gangs that wait for their pause after a failure to end.
	resting map[gang.ID]*entry
	// unpublished are the finished gangs whose manifest waits to be tried again.
	unpublished map[gang.ID]*entry
	// undropped are gangs that have ended and left checkpoints, and when to remove those.
	undropped map[gang.ID]time.Time
	// outranked: the epoch is raised, which ends this term.
	outranked bool
	// faults are those of GPUs.
	faults faultLog
	// noRoom are the nodes on which Nomad found no room for a lane.
	noRoom map[string]*node

	// Decisions wait until the nodes that Nomad calls ready have reported, or
	// until warmUntil.
	restored, deciding bool
	warmUntil          time.Time

	// The engine took these events in, refused what refusals say of them, and has not
	// decided on them.
	taken    scheduler.Together
	refusals []error
	// answers are given once it has.
	answers []gangsAnswer

	// saved are the checkpoints of which the engine was not told yet.
	saved []scheduler.Saved
	// touched are the records to be written at the end of the step.
	touched   []kept
	isTouched map[kept]bool
	out       Effects
}

// Config is what the core is given.
type Config struct {
	// Rules are those of the engine.
	Rules scheduler.Config
	Fence gang.Fence
	// SealKey tells terms that were from those that somebody has made up.
	SealKey gang.SealKey
	// ReadyTimeout is how long the members of a gang may take from the
	// decision until all are ready, where its template does not say.
	ReadyTimeout time.Duration
	// Lease is how long a keeper runs without a word from gangd.
	Lease time.Duration
	// LaneIdle is how long a lane stays without a gang; with 0 none does.
	LaneIdle time.Duration
	// MaxQueue bounds the gangs that wait; MaxFinished those that are kept after their
	// end until they go to the archive.
	MaxQueue, MaxFinished int
	// Retention is for how long after their end gangs stay in the archive; 0 for good.
	Retention time.Duration
	// Applied is told of each event that the engine took in, of when that was, and
	// of what it decided and refused; nil where nobody records that.
	Applied func(ev scheduler.Event, at time.Time, decisions []scheduler.Decision, refused error)
}

// opening is about what it takes to open a lane through Nomad, beside the load of
// the weights.
const opening = time.Second

// NewCore makes the core of a term; its first input is Restored.
func NewCore(cfg Config) *Core {
	if cfg.LaneIdle > 0 {
		cfg.Rules.Opening = opening
	}
	return &Core{
		cfg:      cfg,
		engine:   scheduler.New(cfg.Rules),
		gangs:    make(map[gang.ID]*entry),
		live:     make(map[string]int),
		lanes:    make(map[gang.LaneID]*lane),
		nodes:    make(map[string]*node),
		accounts: make(map[string]*account),
		windows:  make(map[string]*window),

		quarantines: make(map[string]*quarantined),
		tokens:      make(map[string]*token),
		isTouched:   make(map[kept]bool),

		waited:    make(map[string]*waits),
		shown:     make(map[string][]*node),
		holders:   make(map[string][]*lane),
		hosts:     make(map[string]*host),
		templates: make(map[string]*known),
		forgotten: make(map[gang.LaneID]pastLane),
		strays:    make(map[gang.LaneID]stray),

		resting:     make(map[gang.ID]*entry),
		unpublished: make(map[gang.ID]*entry),
		undropped:   make(map[gang.ID]time.Time),
		unarchived:  make(map[gang.ID]time.Time),
		noRoom:      make(map[string]*node),
	}
}

// Engine is the rules of the engine, and its state between two steps.
func (c *Core) Engine() (scheduler.Config, scheduler.Snapshot) {
	return c.cfg.Rules, c.engine.Snapshot()
}

// Cluster is what the engine holds of the nodes: it can be checked between two steps.
func (c *Core) Cluster() *cluster.Cluster { return c.engine.Cluster() }

// Step takes in what has happened by now, in its order. A decision is on the whole
// cluster: there is one for all of it.
func (c *Core) Step(now time.Time, happened ...Input) Effects {
	c.now = now
	c.out = Effects{}
	for _, in := range happened {
		c.leaveRoom(usual)
		c.dispatch(in)
	}
	c.beginDeciding()
	c.conclude()
	c.answer()
	c.flush()
	return c.out
}

// dispatch is the table of what the core can be told.
func (c *Core) dispatch(in Input) {
	switch in := in.(type) {
	case Restored:
		c.restore(in)
	case SubmitRequest:
		c.submit(in)
	case CancelRequest:
		c.cancel(in)
	case HoldRequest:
		c.hold(in)
	case ReorderRequest:
		c.reorder(in)
	case WindowRequest:
		c.planWindow(in)
	case WindowGoneRequest:
		c.callWindowOff(in)
	case EndQuarantineRequest:
		c.endQuarantine(in)
	case TokenRequest:
		c.keepToken(in)
	case TokenGoneRequest:
		c.revokeToken(in)
	case NodesListed, NodeChanged, NodeRemoved, Inventory, DriverUp, DriverDown, HostSilent, HostHeard:
		c.observeNode(in)
	case LaneJobsListed, LaneJobChanged, LaneJobRemoved, LaneBlocked, LaneOpened, LanePurged:
		c.observeNomad(in)
	case TemplateSeen:
		c.seeTemplate(in.Name, in.Version)
	case Published:
		c.published(in)
	case SavedFound:
		c.savedFound(in)
	case SavedDropped:
		c.savedDropped(in)
	case GangArchived:
		c.gangArchived(in)
	case GangsExpired:
		c.gangsExpired(in)
	case Tick:
		c.tick()
	case KeeperAdmit:
		c.admit(in)
	case keeperWord:
		c.observeKeeper(in)
	default:
		c.fault("take in %T: the core does not know it", in)
	}
}

// tellEngine has the engine take in an event. An error says what it refused. It decides at the
// end of the step, on all that the step brought; what is read of its cluster is up to date.
func (c *Core) tellEngine(ev scheduler.Event) error {
	c.tellSaved()
	refused := c.engine.Take(ev, c.now)
	if all, together := ev.(scheduler.Together); together {
		c.taken = append(c.taken, all...)
	} else {
		c.taken = append(c.taken, ev)
	}
	c.refusals = append(c.refusals, refused)
	return refused
}

// tellSaved has the engine take in the checkpoints that were made since it took in anything. They only
// make it cheaper to stop a gang, so they wait for the next event, or the next tick: at most one decision
// in tickEvery is for them alone, though there are more of them than of all else.
func (c *Core) tellSaved() {
	saved := c.saved
	c.saved = nil
	for _, s := range saved {
		if err := c.tellEngine(s); err != nil {
			c.fault("tell of a checkpoint: %w", err)
		}
	}
}

// conclude has the engine decide on what it took in. To carry that out may tell it
// more, on which it decides in the next round.
func (c *Core) conclude() {
	for len(c.refusals) > 0 {
		decisions := c.engine.Decide()
		if c.cfg.Applied != nil {
			c.cfg.Applied(oneEvent(c.taken), c.now, decisions, errors.Join(c.refusals...))
		}
		c.taken, c.refusals = nil, nil
		for _, d := range decisions {
			c.leaveRoom(usual)
			c.carryOut(d)
		}
	}
}

func oneEvent(all scheduler.Together) scheduler.Event {
	if len(all) == 1 {
		return all[0]
	}
	return all
}

func (c *Core) carryOut(d scheduler.Decision) {
	switch d := d.(type) {
	case scheduler.Start:
		c.launch(d)
	case scheduler.Stop:
		c.obeyStop(d)
	case scheduler.Wait:
		for _, id := range d.IDs {
			c.act(Changed{id})
		}
	case scheduler.Reserve:
		c.act(Changed{d.ID})
	case scheduler.CallOff:
		if g := c.active(Run{d.ID, d.Attempt}); g != nil {
			c.carryOn(g) // who it was to make room for needs it no more
		}
	default:
		c.fault("carry out %T: the core does not know it", d)
	}
}

func (c *Core) act(a Action) { c.out.Actions = append(c.out.Actions, a) }

func (c *Core) fault(format string, args ...any) { c.act(Fault{fmt.Errorf(format, args...)}) }

func (c *Core) note(text string, args ...any) { c.act(Note{text, args}) }

// move takes a gang to a state, if that may follow the one it is in.
func (c *Core) move(g *entry, to gang.State) bool {
	next, err := g.rec.State.Next(to)
	if err != nil {
		c.act(Fault{fmt.Errorf("move gang %s: %w", g.rec.ID, err)})
		return false
	}
	g.rec.State = next
	c.touch(g)
	return true
}

// clip bounds a sentence that goes into a record, in bytes.
func clip(s string) string {
	if len(s) <= maxWhy {
		return s
	}
	end := maxWhy
	for !utf8.RuneStart(s[end]) {
		end--
	}
	return s[:end] + "…"
}

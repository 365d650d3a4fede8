package simtest

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/agent/handover"
	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/recovery"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/consul"
)

// Times of an agent, as in the packages coordinator and consul.
const (
	tickEvery    = 100 * time.Millisecond
	passEvery    = 300 * time.Millisecond
	unheardLimit = 5 * time.Second
	restFirst    = 100 * time.Millisecond
	restMost     = 5 * time.Second
	retryFirst   = 100 * time.Millisecond
	retryMost    = 2 * time.Second
	watchTime    = 30 * time.Second
)

// agent is one gangd. It campaigns, and while it believes that it leads, runs the core.
type agent struct {
	w      *world
	number int
	place  place
	// life tells its processes apart: what was meant for one that has died is void.
	life   int
	up     bool
	paused bool
	later  []func() // what came while it was paused
	link   server
	// settings override the world's rules after a reload.
	settings *msg.Reconfigure

	session string
	free    func()    // what it does once the lock is free
	heard   time.Time // Consul, last
	rest    time.Duration
	term    *term  // nil while it does not lead
	sees    *agent // who leads, as Consul told it last
	// reachedNomad and reachedStore are when it could last use them.
	reachedNomad, reachedStore time.Time
}

func (a *agent) String() string { return fmt.Sprintf("gangd-%d", a.number) }
func (a *agent) at() place      { return a.place }

func (a *agent) mine(do func()) func() {
	life := a.life
	var run func()
	run = func() {
		switch {
		case a.life != life:
		case a.paused:
			a.later = append(a.later, run)
		default:
			do()
		}
	}
	return run
}

func (a *agent) after(d time.Duration, do func()) { a.w.after(d, a.mine(do)) }

// start starts its process.
func (a *agent) start() {
	a.up = true
	a.rest = restFirst
	a.reachedNomad = a.w.now
	a.reachedStore = a.w.now
	a.link = newServer(a)
	a.campaign(retryFirst)
	a.turn()
	a.handOverInOutages(new(handover.Timer))
}

// crash ends its process without a word, and restarts it.
func (a *agent) crash() {
	if !a.up {
		return
	}
	a.stop()
	a.w.after(a.w.between(10*time.Millisecond, 4*time.Second), a.start)
}

// stop ends its process without a word.
func (a *agent) stop() {
	a.w.events++
	a.w.counts["gangd crashes"]++
	a.w.note("%s crashes", a)
	a.life++
	if a.term != nil {
		a.term.over = true
	}
	a.up = false
	a.paused = false
	a.later = nil
	a.session = ""
	a.free = nil
	a.term = nil
	a.sees = nil
	a.link.die()
}

// pause stops its process for a time, as SIGSTOP does. All that was due meanwhile comes at
// once when it wakes.
func (a *agent) pause(d time.Duration) {
	if !a.up || a.paused {
		return
	}
	a.w.events++
	a.w.counts["gangd pauses"]++
	a.w.note("%s is stopped for %v", a, d)
	a.paused = true
	life := a.life
	a.w.after(d, func() {
		if a.life != life {
			return
		}
		a.w.note("%s wakes", a)
		a.paused = false
		later := a.later
		a.later = nil
		a.link.woke()
		for _, do := range later {
			do()
		}
	})
}

// turn is what an agent does again and again.
func (a *agent) turn() {
	a.after(tickEvery, a.turn)
	a.look()
	a.link.renew()
	t := a.term
	if t == nil {
		return
	}
	a.link.watchHosts()
	if !t.over {
		t.tick()
	}
}

// campaign makes a session and takes the lock once it is free.
func (a *agent) campaign(wait time.Duration) {
	again := func(err error) {
		a.w.note("%s cannot campaign: %v", a, err)
		a.resign()
		a.after(wait, func() { a.campaign(min(2*wait, retryMost)) })
	}
	call(a.w, a, atConsul, a.w.store.open, func(id string, err error) {
		if err != nil {
			again(err)
			return
		}
		a.session = id
		a.heard = a.w.now
		a.keepAlive(id)
		a.win(id, again)
	})
}

// resign gives its session up, and with it the lock.
func (a *agent) resign() {
	if id := a.session; id != "" {
		a.session = ""
		a.free = nil
		call(a.w, a, atConsul, func() (struct{}, error) { a.w.store.end(id); return struct{}{}, nil }, func(struct{}, error) {})
	}
}

// keepAlive has its session live as long as it turns and is heard.
func (a *agent) keepAlive(id string) {
	if a.session != id {
		return
	}
	if !a.w.net.cut[a.place][atConsul] && !a.w.net.cut[atConsul][a.place] {
		a.w.store.pass(id)
		a.heard = a.w.now
	}
	if t := a.term; t != nil && a.w.now.Sub(a.heard) > unheardLimit {
		t.end(errors.New("Consul is not heard"))
		return
	}
	a.after(passEvery, func() { a.keepAlive(id) })
}

// taken is what became of the wish to have the lock.
type taken struct {
	answer *api.TxnResponse
	ended  bool // the session has
}

func (a *agent) win(id string, failed func(error)) {
	ops, err := consul.Lock(prefix, id, consul.Identity{Name: a.String()})
	a.w.must(err)
	call(a.w, a, atConsul, func() (taken, error) {
		answer, err := a.w.store.transact(ops)
		return taken{answer, a.w.store.heard[id].IsZero()}, err
	}, func(t taken, err error) {
		switch {
		case a.session != id:
		case err != nil:
			failed(err)
		case len(t.answer.Errors) == 0:
			chain, err := consul.NewChain(prefix, id, t.answer)
			a.w.must(err)
			a.load(newTerm(a, chain))
		case t.ended:
			failed(errors.New("the session has ended"))
		default:
			a.free = func() { a.win(id, failed) }
		}
	})
}

// load reads what the last term left, and begins the next.
func (a *agent) load(t *term) {
	a.w.note("%s leads, with the fence %v", a, t.chain.Fence())
	a.term = t
	var found []recovery.KV
	var read func(below []string)
	read = func(below []string) {
		call(a.w, a, atConsul, func() ([]recovery.KV, error) { return a.w.store.list(below[0]) }, func(kvs []recovery.KV, err error) {
			switch {
			case t.over:
			case err != nil:
				t.end(fmt.Errorf("take over: %w", err))
			case len(below) > 1:
				found = append(found, kvs...)
				read(below[1:])
			default:
				t.begin(append(found, kvs...))
			}
		})
	}
	read(recovery.Prefixes())
}

// look notes what Consul tells of the lock, a moment after it is so.
func (a *agent) look() {
	if a.w.store.electing || a.w.net.cut[atConsul][a.place] || !a.up || a.w.store.holder() != "" && a.w.rng.IntN(3) == 0 {
		return
	}
	var now *agent
	holder := a.w.store.holder()
	for _, o := range a.w.agents {
		if holder != "" && o.session == holder {
			now = o
		}
	}
	if a.sees != now {
		a.sees = now
		if a.term == nil {
			a.link.follow()
		}
	}
	if free := a.free; free != nil && holder == "" {
		a.free = nil
		free()
	}
	switch t := a.term; {
	case t == nil:
	case t.session != holder:
		t.end(errors.New("the lock in Consul is lost"))
	case a.w.now.Sub(t.looked) > watchTime && !t.writer.busy:
		t.looked = a.w.now
		if !a.w.planted.noLook && t.chain.Outlived(a.w.store.pairs[epochKey], a.w.store.pairs[headKey]) {
			t.end(errors.New("Consul was set back"))
		}
	}
}

// term is one time of leading.
type term struct {
	*agent
	chain   *consul.Chain
	session string
	// loaded: the records are read. Until then nobody's word is taken in: all are asked
	// to say again where they stand.
	loaded bool
	core   *coordinator.Core // nil until then
	tape   *tape             // nil in most plays
	began  time.Time
	looked time.Time // for the epoch
	over   bool
	writer writer
	stored *stored
	// early are inputs from before the core was made.
	early []msg.Input
	// waiting are those that the next step takes in.
	waiting []msg.Input
}

func newTerm(a *agent, chain *consul.Chain) *term {
	t := &term{agent: a, chain: chain, session: a.session, began: a.w.now}
	t.writer = writer{term: t, calls: make(map[string][]*job)}
	return t
}

func (t *term) begin(records []recovery.KV) {
	found, repairs, err := recovery.Inherit(records, t.w.now)
	t.w.must(err)
	cfg := t.w.rules
	if t.settings != nil {
		cfg.Apply(*t.settings)
	}
	cfg.Fence = t.chain.Fence()
	cfg.SealKey = t.chain.SealKey()
	cfg.AuditTimers = t.w.seed%2 == 0 // the scan also refreshes state, which could hide a late check
	t.loaded = true
	t.w.terms++
	t.link.lead(true, cfg.SealKey.Seal(cfg.Fence))
	if t.w.taped {
		t.tape = new(tape)
		cfg.Applied = t.tape.take
	}
	t.core = coordinator.NewCore(cfg)
	t.stored = newStored(found)
	t.w.must(t.tape.begin(t.core))
	t.writer.hand(msg.Effects{Batches: repairs})
	t.observe(found)
	t.step() // as in the real loop, no tick precedes the records
	t.w.nomad.watch(t)
	for _, in := range t.early {
		t.observe(in)
	}
	t.early = nil
}

// end ends the term in this process.
func (t *term) end(why error) {
	if t.over {
		return
	}
	t.w.note("%s no longer leads: %v", t, why)
	t.over = true
	a := t.agent
	if a.term != t {
		return
	}
	a.term = nil
	a.link.lead(false, gang.Sealed{})
	a.resign()
	if t.w.now.Sub(t.began) > time.Minute || t.w.store.holder() != t.session {
		a.rest = restFirst
	}
	rest := a.rest
	a.rest = min(2*rest, restMost)
	a.after(rest, func() { a.campaign(retryFirst) })
}

// maxWaiting bounds the inputs that a busy loop finds when it has time again.
const maxWaiting = 10

// observe has the core take an input in, at once or with those that come soon after it.
func (t *term) observe(in msg.Input) {
	switch {
	case t.over:
		return
	case t.core == nil:
		t.early = append(t.early, in)
		return
	}
	if _, often := in.(msg.KeeperStep); !often {
		t.w.note("%s < %s", t, told{in})
	}
	t.waiting = append(t.waiting, in)
	if len(t.waiting) == maxWaiting || t.w.rng.IntN(4) > 0 {
		t.step()
	} else if len(t.waiting) == 1 {
		t.after(t.w.between(time.Millisecond, 50*time.Millisecond), t.step)
	}
}

// step steps the core.
func (t *term) step() {
	if happened := t.waiting; !t.over && len(happened) > 0 {
		t.waiting = nil
		t.writer.hand(t.w.stepped(t, t.core.Step(t.w.now, happened...), happened...))
	}
}

func (t *term) tick() {
	if t.core == nil {
		return
	}
	out := t.core.Step(t.w.now, msg.Tick{})
	if len(out.Batches)+len(out.Actions) > 0 {
		t.w.events++ // a timer fired
		t.w.note("%s: time has passed", t)
	}
	t.writer.hand(t.w.stepped(t, out))
}

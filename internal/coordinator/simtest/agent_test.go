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

// An agent's intervals and timeouts. They mirror those in packages coordinator and consul.
const (
	tickInterval         = 100 * time.Millisecond
	sessionRenewInterval = 300 * time.Millisecond
	consulSilenceLimit   = 5 * time.Second
	campaignBackoffMin   = 100 * time.Millisecond
	campaignBackoffMax   = 5 * time.Second
	retryMin             = 100 * time.Millisecond
	retryMax             = 2 * time.Second
	epochCheckInterval   = 30 * time.Second
)

// agent simulates one gangd process. It campaigns for leadership, and runs the core while it believes that it is the leader.
type agent struct {
	w      *world
	number int
	place  place
	// incarnation counts restarts. Callbacks of an earlier incarnation are dropped.
	incarnation int
	up          bool
	paused      bool
	deferred    []func() // callbacks that became due while the process was paused
	link        server
	// settings override the world's rules after a reload.
	settings *msg.Reconfigure

	session           string
	onLockFree        func()    // called once the lock is free
	lastConsulContact time.Time // when Consul last responded
	campaignBackoff   time.Duration
	term              *term  // nil unless the agent is the leader
	knownLeader       *agent // the leader, as Consul last reported it
	// reachedNomad and reachedStore are when the agent could last use Nomad and the blob store.
	reachedNomad, reachedStore time.Time
}

func (a *agent) String() string { return fmt.Sprintf("gangd-%d", a.number) }
func (a *agent) at() place      { return a.place }

func (a *agent) whileAlive(do func()) func() {
	incarnation := a.incarnation
	var run func()
	run = func() {
		switch {
		case a.incarnation != incarnation:
		case a.paused:
			a.deferred = append(a.deferred, run)
		default:
			do()
		}
	}
	return run
}

func (a *agent) after(d time.Duration, do func()) { a.w.after(d, a.whileAlive(do)) }

// start starts the agent's process.
func (a *agent) start() {
	a.up = true
	a.campaignBackoff = campaignBackoffMin
	a.reachedNomad = a.w.now
	a.reachedStore = a.w.now
	a.link = newServer(a)
	a.campaign(retryMin)
	a.tickLoop()
	a.handOverInOutages(new(handover.Timer))
}

// crash kills the agent's process and restarts it after a random delay.
func (a *agent) crash() {
	if !a.up {
		return
	}
	a.stop()
	a.w.after(a.w.between(10*time.Millisecond, 4*time.Second), a.start)
}

// stop kills the agent's process without any cleanup.
func (a *agent) stop() {
	a.w.events++
	a.w.counts["gangd crashes"]++
	a.w.logf("%s crashes", a)
	a.incarnation++
	if a.term != nil {
		a.term.over = true
	}
	a.up = false
	a.paused = false
	a.deferred = nil
	a.session = ""
	a.onLockFree = nil
	a.term = nil
	a.knownLeader = nil
	a.link.die()
}

// pause suspends the agent's process for d, as SIGSTOP does. Callbacks that became due meanwhile all run when it resumes.
func (a *agent) pause(d time.Duration) {
	if !a.up || a.paused {
		return
	}
	a.w.events++
	a.w.counts["gangd pauses"]++
	a.w.logf("%s is paused for %v", a, d)
	a.paused = true
	incarnation := a.incarnation
	a.w.after(d, func() {
		if a.incarnation != incarnation {
			return
		}
		a.w.logf("%s resumes", a)
		a.paused = false
		deferred := a.deferred
		a.deferred = nil
		a.link.resumed()
		for _, do := range deferred {
			do()
		}
	})
}

// tickLoop does the agent's periodic work and reschedules itself.
func (a *agent) tickLoop() {
	a.after(tickInterval, a.tickLoop)
	a.watchLock()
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

// campaign creates a session and acquires the lock once it is free.
func (a *agent) campaign(wait time.Duration) {
	retry := func(err error) {
		a.w.logf("%s cannot campaign: %v", a, err)
		a.resign()
		a.after(wait, func() { a.campaign(min(2*wait, retryMax)) })
	}
	call(a.w, a, atConsul, a.w.store.open, func(id string, err error) {
		if err != nil {
			retry(err)
			return
		}
		a.session = id
		a.lastConsulContact = a.w.now
		a.keepAlive(id)
		a.acquireLock(id, retry)
	})
}

// resign destroys the agent's session, which releases the lock.
func (a *agent) resign() {
	if id := a.session; id != "" {
		a.session = ""
		a.onLockFree = nil
		call(a.w, a, atConsul, func() (struct{}, error) { a.w.store.end(id); return struct{}{}, nil }, func(struct{}, error) {})
	}
}

// keepAlive renews the session for as long as the agent runs and can reach Consul.
func (a *agent) keepAlive(id string) {
	if a.session != id {
		return
	}
	if !a.w.net.cut[a.place][atConsul] && !a.w.net.cut[atConsul][a.place] {
		a.w.store.renew(id)
		a.lastConsulContact = a.w.now
	}
	if t := a.term; t != nil && a.w.now.Sub(a.lastConsulContact) > consulSilenceLimit {
		t.end(errors.New("Consul is unreachable"))
		return
	}
	a.after(sessionRenewInterval, func() { a.keepAlive(id) })
}

// lockResult is the outcome of an attempt to acquire the lock.
type lockResult struct {
	response *api.TxnResponse
	ended    bool // the session has expired
}

func (a *agent) acquireLock(id string, failed func(error)) {
	ops, err := consul.Lock(prefix, id, consul.Identity{Name: a.String()})
	a.w.must(err)
	call(a.w, a, atConsul, func() (lockResult, error) {
		answer, err := a.w.store.transact(ops)
		return lockResult{answer, a.w.store.renewed[id].IsZero()}, err
	}, func(t lockResult, err error) {
		switch {
		case a.session != id:
		case err != nil:
			failed(err)
		case len(t.response.Errors) == 0:
			chain, err := consul.NewChain(prefix, id, t.response)
			a.w.must(err)
			a.load(newTerm(a, chain))
		case t.ended:
			failed(errors.New("the session has ended"))
		default:
			a.onLockFree = func() { a.acquireLock(id, failed) }
		}
	})
}

// load reads the records of the previous term and then begins term t.
func (a *agent) load(t *term) {
	a.w.logf("%s leads, with the fence %v", a, t.chain.Fence())
	a.term = t
	var found []recovery.KV
	var read func(prefixes []string)
	read = func(prefixes []string) {
		call(a.w, a, atConsul, func() ([]recovery.KV, error) { return a.w.store.list(prefixes[0]) }, func(kvs []recovery.KV, err error) {
			switch {
			case t.over:
			case err != nil:
				t.end(fmt.Errorf("take over: %w", err))
			case len(prefixes) > 1:
				found = append(found, kvs...)
				read(prefixes[1:])
			default:
				t.begin(append(found, kvs...))
			}
		})
	}
	read(recovery.Prefixes())
}

// watchLock updates the agent's view of the lock, which lags slightly behind Consul.
func (a *agent) watchLock() {
	if a.w.store.electing || a.w.net.cut[atConsul][a.place] || !a.up || a.w.store.holder() != "" && a.w.rng.IntN(3) == 0 {
		return
	}
	var leader *agent
	holder := a.w.store.holder()
	for _, o := range a.w.agents {
		if holder != "" && o.session == holder {
			leader = o
		}
	}
	if a.knownLeader != leader {
		a.knownLeader = leader
		if a.term == nil {
			a.link.follow()
		}
	}
	if onFree := a.onLockFree; onFree != nil && holder == "" {
		a.onLockFree = nil
		onFree()
	}
	switch t := a.term; {
	case t == nil:
	case t.session != holder:
		t.end(errors.New("the lock in Consul is lost"))
	case a.w.now.Sub(t.epochChecked) > epochCheckInterval && !t.writer.busy:
		t.epochChecked = a.w.now
		if !a.w.mutation.noEpochCheck && t.chain.Diverged(a.w.store.pairs[epochKey], a.w.store.pairs[headKey]) {
			t.end(errors.New("Consul was restored"))
		}
	}
}

// term is one period of leadership.
type term struct {
	*agent
	chain   *consul.Chain
	session string
	// loaded is true once the records are read. Node reports are ignored until then, because all nodes reconnect and
	// resend their state afterwards.
	loaded       bool
	core         *coordinator.Core // nil until the records are loaded
	recording    *recording        // nil unless the world records its engine's decisions
	began        time.Time
	epochChecked time.Time // when the epoch was last checked
	over         bool
	writer       writer
	stored       *storedRecords
	// early holds the inputs that arrived before the core was created.
	early []msg.Input
	// waiting holds the inputs for the next step.
	waiting []msg.Input
}

func newTerm(a *agent, chain *consul.Chain) *term {
	t := &term{agent: a, chain: chain, session: a.session, began: a.w.now}
	t.writer = writer{term: t, calls: make(map[string][]*serviceCall)}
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
	cfg.AuditTimers = t.w.seed%2 == 0 // only in half of the worlds, because the audit also refreshes state, which could hide a late timer
	t.loaded = true
	t.w.terms++
	t.link.lead(true, cfg.SealKey.Seal(cfg.Fence))
	if t.w.recordsEngine {
		t.recording = new(recording)
		cfg.Applied = t.recording.record
	}
	t.core = coordinator.NewCore(cfg)
	t.stored = newStoredRecords(found)
	t.w.must(t.recording.begin(t.core))
	t.writer.enqueue(msg.Effects{Batches: repairs})
	t.observe(found)
	t.step() // as in the real loop, the core gets the records before its first tick
	t.w.nomad.watch(t)
	for _, in := range t.early {
		t.observe(in)
	}
	t.early = nil
}

// end ends the term and schedules the agent's next campaign.
func (t *term) end(why error) {
	if t.over {
		return
	}
	t.w.logf("%s no longer leads: %v", t, why)
	t.over = true
	a := t.agent
	if a.term != t {
		return
	}
	a.term = nil
	a.link.lead(false, gang.Sealed{})
	a.resign()
	if t.w.now.Sub(t.began) > time.Minute || t.w.store.holder() != t.session {
		a.campaignBackoff = campaignBackoffMin
	}
	backoff := a.campaignBackoff
	a.campaignBackoff = min(2*backoff, campaignBackoffMax)
	a.after(backoff, func() { a.campaign(retryMin) })
}

// maxWaiting limits the number of inputs in one step.
const maxWaiting = 10

// observe passes an input to the core, either at once or batched with those that arrive soon after it.
func (t *term) observe(in msg.Input) {
	switch {
	case t.over:
		return
	case t.core == nil:
		t.early = append(t.early, in)
		return
	}
	if _, frequent := in.(msg.KeeperStep); !frequent {
		t.w.logf("%s < %s", t, summary{in})
	}
	t.waiting = append(t.waiting, in)
	if len(t.waiting) == maxWaiting || t.w.rng.IntN(4) > 0 {
		t.step()
	} else if len(t.waiting) == 1 {
		t.after(t.w.between(time.Millisecond, 50*time.Millisecond), t.step)
	}
}

// step runs one step of the core with the waiting inputs.
func (t *term) step() {
	if inputs := t.waiting; !t.over && len(inputs) > 0 {
		t.waiting = nil
		t.writer.enqueue(t.w.afterStep(t, t.core.Step(t.w.now, inputs...), inputs...))
	}
}

func (t *term) tick() {
	if t.core == nil {
		return
	}
	out := t.core.Step(t.w.now, msg.Tick{})
	if len(out.Batches)+len(out.Actions) > 0 {
		t.w.events++ // a timer fired
		t.w.logf("%s: a tick had effects", t)
	}
	t.writer.enqueue(t.w.afterStep(t, out))
}

package leader

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/retry"
)

const (
	tickEvery = 100 * time.Millisecond
	// gatherInputs is how long what nodes and Nomad say waits for more, after a step took some in. A large
	// cluster says a thousand things a second, and each step decides on all of it.
	gatherInputs = 3 * time.Millisecond
	// maxInputs and maxEffects bound what waits for the loop and for the
	// writer.
	maxInputs  = 4096
	maxEffects = 1024
	// maxTogether bounds what one step takes in. A decision is on the whole cluster: the more
	// there is to decide on, the fewer decisions it takes.
	maxTogether = 256
	// maxBesideRequests bounds the other inputs in a step that answers requests, so that a backlog
	// of reports delays a request by at most the step in progress.
	maxBesideRequests = 16
	// Between two terms an agent rests, so that what ends each at once, as a store
	// that refuses all writes, is not tried without a pause. The rest doubles,
	// unless a term was long, or ended as terms do: the lock went to another.
	restFirst = 100 * time.Millisecond
	restMost  = 5 * time.Second
	longTerm  = time.Minute
	// stuckAfter is how long one turn of the loop may take before the agent steps down. With
	// 100,000 gangs queued a step takes seconds, and a commit may wait 15 s for Consul.
	stuckAfter = 30 * time.Second
)

// LoopConfig is what a loop needs.
type LoopConfig struct {
	Core  coordinator.Config // Fence and SealKey are filled in with each term
	Store Store
	Nomad Nomad
	Nodes Nodes
	Blobs Publisher
	Saved Checkpoints
	// Archive may be nil: then gangs are forgotten.
	Archive Archive
	// Pinner may be nil: then no gang is pinned.
	Pinner Pinner
	// Images may be nil: then a gang's own image is not pinned.
	Images ImagePinner
	Log    hclog.Logger
	// Follower, Metrics and Recorder may be nil.
	Follower Follower
	Metrics  *Metrics
	Recorder Recorder
	// Beside runs for as long as this agent leads, with writes of the same term. It returns when
	// its context ends. Changed is told of each gang that has, and must not wait. Both may be nil.
	Beside  func(context.Context, Term)
	Changed func(gang.ID)
	// Subscribers reads which tenants' endings are announced, as a term begins. It may be nil.
	Subscribers func(context.Context) ([]string, error)
	// MaxRequests bounds the requests that wait for an answer at one time; 0
	// means 1024.
	MaxRequests int
}

// Loop campaigns for leadership, and while it leads, runs the core.
type Loop struct {
	cfg LoopConfig

	watchers *mailbox.Watchers[gang.ID]
	checks   *checks
	planning chan struct{} // held by the plan in progress

	claims claims

	recentTemplates *mailbox.Memo[string, msg.Template]

	// prepared: this agent has the records, and could take over at once.
	prepared atomic.Bool
	waiting  atomic.Pointer[error] // why it declines to lead

	mu   sync.Mutex
	term *term // nil while this agent does not lead
}

// NewLoop makes a loop; Run runs it.
func NewLoop(cfg LoopConfig) *Loop {
	if cfg.Metrics == nil {
		cfg.Metrics = NewMetrics()
	}
	cfg.Metrics.workloads.tenants.configure(cfg.Core.Rules.Tenants)
	if cfg.Archive == nil {
		cfg.Archive = noArchive{}
	}
	if cfg.Changed == nil {
		cfg.Changed = func(gang.ID) {}
	}
	if cfg.MaxRequests == 0 {
		cfg.MaxRequests = 1024
	}
	return &Loop{
		cfg: cfg, watchers: mailbox.NewWatchers[gang.ID](maxWatchers), checks: newChecks(cfg.Nomad), planning: make(chan struct{}, 1),
		recentTemplates: mailbox.NewMemo[string, msg.Template](maxRecentTemplates, recentTemplateLasts),
	}
}

// term is one time of leading.
type term struct {
	installation gang.Installation

	ctx     context.Context
	end     context.CancelCauseFunc
	inputs  chan msg.Input
	samples chan msg.Input
	queries chan query
	replies *mailbox.Replies
	// requests are those of users. The loop takes them and what nodes and Nomad say in
	// turn: a flood of submissions holds up nothing else.
	requests chan msg.Input
	deciding chan struct{}      // closed once the core decides
	endings  chan struct{}      // signals a new ending to announce
	full     func(queue string) // counts
	watchdog *time.Timer        // reset by each turn of the loop

	forecasts *forecaster
	timelines timelines
}

// query reads the core within the loop; what it returns is delivered once all
// that came before it is durable.
type query struct {
	read  func(coordinator.View) any
	reply int
}

// Run campaigns and leads until ctx ends; it then hands over.
func (l *Loop) Run(ctx context.Context) error {
	delays := retry.Exponential(restFirst, restMost)
	for ctx.Err() == nil {
		held, seen, err := l.campaign(ctx)
		if err != nil {
			return nil // ctx has ended
		}
		l.cfg.Log.Info("leading", "fence", held.Fence())
		began := time.Now()
		reason := l.lead(ctx, held, seen)
		if isClosed(held.Lost()) || time.Since(began) >= longTerm {
			delays.Reset() // it ended as terms do
		}
		rest := delays.NextBackOff()
		l.cfg.Log.Warn("no longer leading", "reason", reason, "backoff", rest)
		l.resign(ctx, held)
		if errors.Is(reason, errDisplaced) {
			l.awaitRecords(ctx, held.SealKey())
		}
		if retry.Sleep(ctx, rest) != nil {
			break
		}
	}
	return nil
}

func (l *Loop) resign(ctx context.Context, held Term) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	if err := held.Resign(ctx); err != nil {
		l.cfg.Log.Debug("failed to release the leader lock; it will expire", "error", err)
	}
}

// campaign waits until this agent leads. Until then it follows what the leader
// writes, and what Nomad shows. It stands for the lock once it has the records: to read
// them all takes seconds, and another agent may have them already.
func (l *Loop) campaign(ctx context.Context) (Term, *sights, error) {
	following, stop := context.WithCancel(ctx)
	defer stop()
	seen := newSights()
	go func() {
		if err := l.cfg.Nomad.Watch(following, seen.see); err != nil && following.Err() == nil {
			l.cfg.Log.Warn("failed to watch Nomad as a follower; will retry on becoming leader", "error", err)
		}
	}()
	if l.cfg.Follower != nil {
		if err := l.cfg.Follower.Fill(ctx); err != nil {
			return nil, nil, err
		}
		go l.cfg.Follower.Follow(following)
	}
	l.prepared.Store(true)
	defer l.prepared.Store(false)
	held, err := l.cfg.Store.Campaign(ctx)
	return held, seen, err
}

// Observe hands an input to the core, and reports whether this agent leads. It blocks while the
// loop is behind, except with GPU samples, which are then dropped.
func (l *Loop) Observe(in msg.Input) bool {
	t := l.leading()
	if samples, ok := in.(msg.GPUsSampled); ok && t != nil {
		t.observeSamples(samples)
		return true
	}
	return t != nil && t.observe(in)
}

func (t *term) observe(in msg.Input) bool {
	select {
	case t.inputs <- in:
		return true
	default:
		t.full("inputs")
	}
	select {
	case t.inputs <- in:
		return true
	case <-t.ctx.Done():
		return false
	}
}

// tell is observe for who does not mind the end of the term.
func (t *term) tell(in msg.Input) { t.observe(in) }

// HandOver ends the term of this agent, if it leads: another one may be better placed
// to. It stands for the lock again after a rest, once it has the records again.
func (l *Loop) HandOver(why string) {
	if t := l.leading(); t != nil {
		t.end(errors.New(why))
	}
}

// Prepared reports whether this agent could take over as soon as nobody leads.
func (l *Loop) Prepared() bool { return l.prepared.Load() }

func (l *Loop) leading() *term {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.term
}

// lead runs one term, and returns why it ended.
func (l *Loop) lead(ctx context.Context, held Term, seen *sights) error {
	termCtx, end := context.WithCancelCause(ctx)
	defer end(nil)
	t := &term{
		ctx: termCtx, end: end, installation: held.SealKey().Installation(), full: l.cfg.Metrics.full,
		inputs: make(chan msg.Input, maxInputs), queries: make(chan query, maxInputs), replies: mailbox.NewReplies(l.cfg.MaxRequests),
		requests: make(chan msg.Input), deciding: make(chan struct{}), samples: make(chan msg.Input, maxSamples),
		endings: make(chan struct{}, 1),
	}
	began := time.Now()
	found, err := l.load(termCtx, held)
	if err != nil {
		return err
	}
	l.cfg.Log.Info("loaded records", "gangs", len(found.Gangs), "lanes", len(found.Lanes), "took", time.Since(began).Round(time.Millisecond))
	l.mu.Lock()
	l.term = t
	l.mu.Unlock()
	withdraw := sync.OnceFunc(func() {
		l.mu.Lock()
		l.term = nil
		l.mu.Unlock()
		l.cfg.Nodes.Lead(false, gang.Sealed{})
	})
	// The lock is held for as long as the process runs, so a stuck loop or worker must give it up.
	t.watchdog = time.AfterFunc(stuckAfter, func() {
		l.cfg.Log.Error("the event loop is stuck; stepping down", "after", stuckAfter)
		end(errors.New("the event loop was stuck"))
		withdraw()
		l.resign(ctx, held)
	})
	defer t.watchdog.Stop()
	var workers sync.WaitGroup
	defer func() {
		withdraw()
		end(nil)
		workers.Wait()
	}()
	// Only now do the nodes come back: before the records are read nobody can say whose lanes
	// they speak for, and a node that waits to be let in would be taken for silent.
	l.cfg.Nodes.Lead(true, held.SealKey().Seal(held.Fence()))

	effects := make(chan msg.Effects, maxEffects)
	workers.Go(func() { newWriter(l, t, held).run(effects) })
	workers.Go(func() { l.submitRequiredChecks(termCtx) })
	t.forecasts = newForecaster(&l.cfg, t)
	workers.Go(t.forecasts.run)
	if l.cfg.Beside != nil {
		workers.Go(func() { l.cfg.Beside(termCtx, held) })
	}
	workers.Go(func() {
		seen.tell(t.tell)
		if err := l.cfg.Nomad.Watch(termCtx, t.tell); err != nil && termCtx.Err() == nil {
			end(fmt.Errorf("watch Nomad: %w", err))
		}
	})
	l.turn(t, held, found, effects)
	l.cfg.Metrics.deposed()
	return context.Cause(termCtx)
}

// turn is the loop itself.
func (l *Loop) turn(t *term, held Term, found inheritance, effects chan<- msg.Effects) {
	s := l.newStepper(t, held, effects)
	hand(t, held, effects, msg.Effects{Batches: writeset.Pack(found.Repairs)})
	s.step(msg.Subscribers{Tenants: found.subscribers}, found.Restored)
	tick := time.NewTicker(tickEvery)
	defer tick.Stop()
	began := sync.OnceFunc(func() {
		close(t.deciding)
		l.cfg.Log.Info("deciding", "after", time.Since(s.began).Round(time.Millisecond))
	})
	inputs := t.inputs
	more := time.NewTimer(0)
	defer more.Stop()
	for {
		if s.core.View().Deciding() {
			began()
		}
		t.watchdog.Reset(stuckAfter)
		select { // requests get every other turn, whatever else waits
		case in := <-t.requests:
			s.step(t.withRequest(in)...)
		default:
		}
		select {
		case in := <-inputs:
			s.step(mailbox.Gather(in, maxTogether, t.inputs, nil)...)
			if len(inputs) < maxTogether {
				inputs = nil
				more.Reset(gatherInputs)
			}
		case <-more.C:
			inputs = t.inputs
		case in := <-t.requests:
			s.step(t.withRequest(in)...)
		case q := <-t.queries:
			hand(t, held, effects, msg.Effects{Actions: []msg.Action{msg.QueryResult{Reply: q.reply, Value: q.read(s.core.View())}}})
		case <-tick.C:
			s.step(t.tickInputs()...)
			l.cfg.Metrics.observe(s.core.View())
			t.forecasts.offer(s.core.View())
			if s.core.View().Displaced() != nil {
				t.end(errDisplaced)
			}
		case <-held.Lost():
			t.end(errors.New("lost the leader lock in Consul"))
			return
		case <-t.ctx.Done():
			return
		}
	}
}

// stepper runs the core of a term.
type stepper struct {
	cfg     *LoopConfig
	term    *term
	held    Term
	effects chan<- msg.Effects
	core    *coordinator.Core
	began   time.Time
}

func (l *Loop) newStepper(t *term, held Term, effects chan<- msg.Effects) *stepper {
	cfg := l.coreConfig()
	cfg.Fence = held.Fence()
	cfg.SealKey = held.SealKey()
	if l.cfg.Recorder != nil {
		cfg.Applied = l.cfg.Recorder.Take
	}
	s := &stepper{cfg: &l.cfg, term: t, held: held, effects: effects, core: coordinator.NewCore(cfg), began: time.Now()}
	if l.cfg.Recorder != nil {
		l.cfg.Recorder.Begin(s.core.Engine())
	}
	return s
}

// step has the core take in what has happened, and hands on what follows.
func (s *stepper) step(happened ...msg.Input) {
	s.term.timelines.endSubmitted("queue", happened)
	began := time.Now()
	// Time goes on as the monotonic clock has it, without its reading: what is
	// recorded is all that the core knows of the time. A step of the wall clock
	// is seen by the next term.
	out := s.core.Step(s.began.Round(0).UTC().Add(began.Sub(s.began)), happened...)
	s.cfg.Metrics.stepped(happened, time.Since(began))
	s.term.timelines.endAnswered("decide", out)
	if record := s.cfg.Recorder; record != nil && record.WantsBeginning() {
		record.Begin(s.core.Engine())
	}
	if len(out.Batches)+len(out.Actions) > 0 { // a slow commit is not made slower by ticks
		hand(s.term, s.held, s.effects, out)
	}
}

// withRequest returns the inputs of a step that answers requests. A few reports come first, because
// they may free GPUs.
func (t *term) withRequest(first msg.Input) []msg.Input {
	var reports []msg.Input
	select {
	case in := <-t.inputs:
		reports = mailbox.Gather(in, maxBesideRequests, t.inputs, nil)
	default:
	}
	return append(reports, mailbox.Gather(first, maxTogether, nil, t.requests)...)
}

// hand gives effects to the writer, and waits while that is behind.
func hand(t *term, held Term, effects chan<- msg.Effects, out msg.Effects) {
	select {
	case effects <- out:
		return
	default:
		t.full("effects")
	}
	select {
	case effects <- out:
	case <-held.Lost():
		t.end(errors.New("lost the leader lock in Consul"))
	case <-t.ctx.Done():
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

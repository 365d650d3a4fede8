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
	// inputBatchDelay is how long the loop lets inputs from nodes and Nomad accumulate after it has processed a batch
	// of them. Batching matters because a large cluster sends a thousand inputs a second, and each step makes
	// decisions for the whole cluster.
	inputBatchDelay = 3 * time.Millisecond
	// maxInputs and maxEffects are the queue sizes of the loop and the writer.
	maxInputs  = 4096
	maxEffects = 1024
	// maxStepInputs limits the inputs of one step. Each decision considers the whole cluster, so larger batches need
	// fewer decisions under load.
	maxStepInputs = 256
	// maxReportsWithRequests limits the reports from nodes and Nomad in a step that handles requests. A backlog of
	// reports then delays a request by at most the step in progress.
	maxReportsWithRequests = 16
	// An agent backs off between two terms, so that a fault that ends every term immediately, such as a store that
	// refuses all writes, does not cause a busy loop. The backoff doubles from minTermBackoff to maxTermBackoff. It
	// is reset if a term lasted for longTerm, or ended normally, by the loss of the lock.
	minTermBackoff = 100 * time.Millisecond
	maxTermBackoff = 5 * time.Second
	longTerm       = time.Minute
	// stuckAfter is how long one iteration of the loop may take before the agent steps down. With 100,000 gangs
	// queued, a step takes seconds, and a commit may wait 15 s for Consul.
	stuckAfter = 30 * time.Second
)

// LoopConfig holds a Loop's settings and dependencies.
type LoopConfig struct {
	Core  coordinator.Config // Fence and SealKey are set for each term
	Store Store
	Nomad Nomad
	Nodes Nodes
	Blobs Publisher
	Saved Checkpoints
	// Archive stores ended gangs. If it is nil, they are discarded when they are deleted from Consul.
	Archive Archive
	// Pinner pins model and image versions. If it is nil, no gang is pinned.
	Pinner Pinner
	// Images pins the images that gangs specify themselves. If it is nil, they are not pinned.
	Images ImagePinner
	Log    hclog.Logger
	// Follower, Metrics and Recorder may be nil.
	Follower Follower
	Metrics  *Metrics
	Recorder Recorder
	// WhileLeading runs for as long as this agent leads, and writes under the same term. It must return when its
	// context ends. Changed is called for each gang whose status has changed, and must not block. Both may be nil.
	WhileLeading func(context.Context, Term)
	Changed      func(gang.ID)
	// Subscribers is called at the start of a term to read the tenants that get webhook events for ended gangs. It may be nil.
	Subscribers func(context.Context) ([]string, error)
	// MaxRequests limits the requests that can wait for a reply at the same time; 0 means 1024.
	MaxRequests int
}

// Loop campaigns for leadership, and runs the core while it leads. Only the loop's goroutine touches the core.
// Replies and actions are released only after the writes that precede them are durable.
type Loop struct {
	cfg LoopConfig

	watchers  *mailbox.Watchers[gang.ID]
	templates *templateReader
	planning  chan struct{} // a semaphore, held by the plan in progress

	claims claims

	recentTemplates *mailbox.Memo[string, msg.Template]

	submissions atomic.Uint64 // calls of Submit

	// prepared is true while this agent has a copy of the records, and could become the leader immediately.
	prepared      atomic.Bool
	declineReason atomic.Pointer[error] // why this agent declines to lead, or nil

	mu   sync.Mutex
	term *term // nil while this agent does not lead
}

// NewLoop returns a Loop. Call Run to start it.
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
		cfg: cfg, watchers: mailbox.NewWatchers[gang.ID](maxWatchers), templates: newTemplateReader(cfg.Nomad), planning: make(chan struct{}, 1),
		recentTemplates: mailbox.NewMemo[string, msg.Template](maxRecentTemplates, recentTemplateTTL),
	}
}

// term holds the queues and state of one period of leadership.
type term struct {
	installation gang.Installation

	ctx     context.Context
	end     context.CancelCauseFunc
	inputs  chan msg.Input
	samples chan msg.Input
	queries chan query
	replies *mailbox.Replies
	// requests carries the requests of users. The loop alternates between them and the inputs from nodes and Nomad,
	// so a flood of submissions delays nothing else.
	requests  chan msg.Input
	deciding  chan struct{}      // closed once the core starts to schedule
	endings   chan struct{}      // signals that a gang or array has ended, and needs a webhook event
	countFull func(queue string) // counts a full queue in the metrics
	watchdog  *time.Timer        // ends the term if the loop is stuck; each iteration resets it

	forecasts *forecaster
	timelines timelines
}

// query reads the core on the loop's goroutine. Its result is delivered once all earlier writes are durable.
type query struct {
	read  func(coordinator.View) any
	reply int
}

// Run campaigns and leads until ctx ends, and then releases the lock.
func (l *Loop) Run(ctx context.Context) error {
	delays := retry.Exponential(minTermBackoff, maxTermBackoff)
	for ctx.Err() == nil {
		leadership, cache, err := l.campaign(ctx)
		if err != nil {
			return nil // ctx has ended
		}
		l.cfg.Log.Info("leading", "fence", leadership.Fence())
		started := time.Now()
		reason := l.lead(ctx, leadership, cache)
		if isClosed(leadership.Lost()) || time.Since(started) >= longTerm {
			delays.Reset() // the term ended normally
		}
		delay := delays.NextBackOff()
		l.cfg.Log.Warn("no longer leading", "reason", reason, "backoff", delay)
		l.resign(ctx, leadership)
		if errors.Is(reason, errDisplaced) {
			l.awaitRecords(ctx, leadership.SealKey())
		}
		if retry.Sleep(ctx, delay) != nil {
			break
		}
	}
	return nil
}

func (l *Loop) resign(ctx context.Context, leadership Term) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	if err := leadership.Resign(ctx); err != nil {
		l.cfg.Log.Debug("failed to release the leader lock; it will expire", "error", err)
	}
}

// campaign waits until this agent leads. Meanwhile, it mirrors the leader's records and watches Nomad. It competes
// for the lock only once it has a copy of the records, because reading them takes seconds, and another agent may have
// them already.
func (l *Loop) campaign(ctx context.Context) (Term, *nomadCache, error) {
	followCtx, stop := context.WithCancel(ctx)
	defer stop()
	cache := newNomadCache()
	go func() {
		if err := l.cfg.Nomad.Watch(followCtx, cache.observe); err != nil && followCtx.Err() == nil {
			l.cfg.Log.Warn("failed to watch Nomad as a follower; will retry on becoming leader", "error", err)
		}
	}()
	if l.cfg.Follower != nil {
		if err := l.cfg.Follower.Fill(ctx); err != nil {
			return nil, nil, err
		}
		go l.cfg.Follower.Follow(followCtx)
	}
	l.prepared.Store(true)
	defer l.prepared.Store(false)
	leadership, err := l.cfg.Store.Campaign(ctx)
	return leadership, cache, err
}

// Observe sends an input to the core, and reports whether this agent leads. It blocks while the loop is behind,
// except for GPU samples, which are dropped instead.
func (l *Loop) Observe(in msg.Input) bool {
	t := l.leading()
	if samples, ok := in.(msg.GPUsSampled); ok && t != nil {
		t.observeSamples(samples)
		return true
	}
	if t == nil {
		return false
	}
	return t.observe(in)
}

func (t *term) observe(in msg.Input) bool {
	select {
	case t.inputs <- in:
		return true
	default:
		t.countFull("inputs")
	}
	select {
	case t.inputs <- in:
		return true
	case <-t.ctx.Done():
		return false
	}
}

// send is like observe, for callers that do not need to know whether the term has ended.
func (t *term) send(in msg.Input) { t.observe(in) }

// HandOver ends this agent's term, if it leads, because another agent may be in a better position to lead. This agent
// campaigns again after a backoff, once it has a new copy of the records.
func (l *Loop) HandOver(why string) {
	if t := l.leading(); t != nil {
		t.end(errors.New(why))
	}
}

// Prepared reports whether this agent could take over as soon as the lock is free.
func (l *Loop) Prepared() bool { return l.prepared.Load() }

func (l *Loop) leading() *term {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.term
}

// lead runs one term, and returns why it ended.
func (l *Loop) lead(ctx context.Context, leadership Term, cache *nomadCache) error {
	termCtx, end := context.WithCancelCause(ctx)
	defer end(nil)
	t := &term{
		ctx: termCtx, end: end, installation: leadership.SealKey().Installation(), countFull: l.cfg.Metrics.countFull,
		inputs: make(chan msg.Input, maxInputs), queries: make(chan query, maxInputs), replies: mailbox.NewReplies(l.cfg.MaxRequests),
		requests: make(chan msg.Input), deciding: make(chan struct{}), samples: make(chan msg.Input, maxSamples),
		endings: make(chan struct{}, 1),
	}
	started := time.Now()
	found, err := l.load(termCtx, leadership)
	if err != nil {
		return err
	}
	l.cfg.Log.Info("loaded records", "gangs", len(found.Gangs), "lanes", len(found.Lanes), "took", time.Since(started).Round(time.Millisecond))
	l.mu.Lock()
	l.term = t
	l.mu.Unlock()
	withdraw := sync.OnceFunc(func() {
		l.mu.Lock()
		l.term = nil
		l.mu.Unlock()
		l.cfg.Nodes.Lead(false, gang.Sealed{})
	})
	// The leader lock does not expire while the process runs, so step down explicitly if the loop or a worker is stuck.
	t.watchdog = time.AfterFunc(stuckAfter, func() {
		l.cfg.Log.Error("the event loop is stuck; stepping down", "after", stuckAfter)
		end(errors.New("the event loop was stuck"))
		withdraw()
		l.resign(ctx, leadership)
	})
	defer t.watchdog.Stop()
	var workers sync.WaitGroup
	defer func() {
		withdraw()
		end(nil)
		workers.Wait()
	}()
	// Let the nodes connect only now. Before the records are loaded, the owners of lanes are unknown, and a node that
	// was waiting for admission would be considered silent.
	l.cfg.Nodes.Lead(true, leadership.SealKey().Seal(leadership.Fence()))

	effects := make(chan msg.Effects, maxEffects)
	workers.Go(func() { newWriter(l, t, leadership).run(effects) })
	workers.Go(func() { l.submitRequiredChecks(termCtx) })
	t.forecasts = newForecaster(&l.cfg, t)
	workers.Go(t.forecasts.run)
	if l.cfg.WhileLeading != nil {
		workers.Go(func() { l.cfg.WhileLeading(termCtx, leadership) })
	}
	workers.Go(func() {
		cache.replay(t.send)
		if err := l.cfg.Nomad.Watch(termCtx, t.send); err != nil && termCtx.Err() == nil {
			end(fmt.Errorf("watch Nomad: %w", err))
		}
	})
	l.runLoop(t, leadership, found, effects)
	l.cfg.Metrics.clearGauges()
	return context.Cause(termCtx)
}

// runLoop runs the event loop until the term ends.
func (l *Loop) runLoop(t *term, leadership Term, found initialState, effects chan<- msg.Effects) {
	s := l.newStepper(t, leadership, effects)
	sendEffects(t, leadership, effects, msg.Effects{Batches: writeset.Pack(found.Repairs)})
	s.step(msg.Subscribers{Tenants: found.subscribers}, found.Restored)
	tick := time.NewTicker(tickEvery)
	defer tick.Stop()
	started := sync.OnceFunc(func() {
		close(t.deciding)
		l.cfg.Log.Info("deciding", "after", time.Since(s.started).Round(time.Millisecond))
	})
	inputs := t.inputs
	batchTimer := time.NewTimer(0)
	defer batchTimer.Stop()
	for {
		if s.core.View().Deciding() {
			started()
		}
		t.watchdog.Reset(stuckAfter)
		select { // requests get at least every other step, whatever else is waiting
		case in := <-t.requests:
			s.step(t.withRequest(in)...)
		default:
		}
		select {
		case in := <-inputs:
			s.step(mailbox.Gather(in, maxStepInputs, t.inputs, nil)...)
			if len(inputs) < maxStepInputs {
				inputs = nil
				batchTimer.Reset(inputBatchDelay)
			}
		case <-batchTimer.C:
			inputs = t.inputs
		case in := <-t.requests:
			s.step(t.withRequest(in)...)
		case q := <-t.queries:
			sendEffects(t, leadership, effects, msg.Effects{Actions: []msg.Action{msg.QueryResult{Reply: q.reply, Value: q.read(s.core.View())}}})
		case <-tick.C:
			s.step(t.tickInputs()...)
			l.cfg.Metrics.observe(s.core.View())
			t.forecasts.offer(s.core.View())
			if s.core.View().Displaced() != nil {
				t.end(errDisplaced)
			}
		case <-leadership.Lost():
			t.end(errors.New("lost the leader lock in Consul"))
			return
		case <-t.ctx.Done():
			return
		}
	}
}

// stepper runs the core of a term.
type stepper struct {
	cfg        *LoopConfig
	term       *term
	leadership Term
	effects    chan<- msg.Effects
	core       *coordinator.Core
	started    time.Time
}

func (l *Loop) newStepper(t *term, leadership Term, effects chan<- msg.Effects) *stepper {
	cfg := l.coreConfig()
	cfg.Fence = leadership.Fence()
	cfg.SealKey = leadership.SealKey()
	if l.cfg.Recorder != nil {
		cfg.Applied = l.cfg.Recorder.Record
	}
	s := &stepper{cfg: &l.cfg, term: t, leadership: leadership, effects: effects, core: coordinator.NewCore(cfg), started: time.Now()}
	if l.cfg.Recorder != nil {
		l.cfg.Recorder.Begin(s.core.Engine())
	}
	return s
}

// step applies inputs to the core, and sends the effects to the writer.
func (s *stepper) step(inputs ...msg.Input) {
	s.term.timelines.endSubmitted("queue", inputs)
	started := time.Now()
	// The core's time is the term's start plus the elapsed monotonic time, so a jump of the wall clock takes effect
	// only in the next term. Round(0) strips the monotonic reading, which a recording cannot store, so that a replay
	// sees the same times as the core did.
	out := s.core.Step(s.started.Round(0).UTC().Add(started.Sub(s.started)), inputs...)
	s.cfg.Metrics.recordStep(inputs, time.Since(started))
	s.term.timelines.endAnswered("decide", out)
	if record := s.cfg.Recorder; record != nil && record.WantsBeginning() {
		record.Begin(s.core.Engine())
	}
	if len(out.Batches)+len(out.Actions) > 0 { // do not queue empty effects, so that ticks do not pile up behind a slow commit
		sendEffects(s.term, s.leadership, s.effects, out)
	}
}

// withRequest returns the inputs of a step that handles requests: a few waiting reports, then first, and then the
// other waiting requests. The reports come first because they may free GPUs.
func (t *term) withRequest(first msg.Input) []msg.Input {
	var reports []msg.Input
	select {
	case in := <-t.inputs:
		reports = mailbox.Gather(in, maxReportsWithRequests, t.inputs, nil)
	default:
	}
	return append(reports, mailbox.Gather(first, maxStepInputs, nil, t.requests)...)
}

// sendEffects queues effects for the writer, and blocks while the writer is behind.
func sendEffects(t *term, leadership Term, effects chan<- msg.Effects, out msg.Effects) {
	select {
	case effects <- out:
		return
	default:
		t.countFull("effects")
	}
	select {
	case effects <- out:
	case <-leadership.Lost():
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

package service

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/video"
	"github.com/gangd/gangd/internal/video/priority"
	"github.com/gangd/gangd/internal/video/validation"
)

const (
	tickInterval = time.Second
	// maxRequests limits the user requests that wait for a response, and maxInputs limits the other queued inputs.
	maxRequests = 1024
	maxInputs   = 4096
	// maxWatchers limits the concurrent watches of videos.
	maxWatchers = 8192
	// maxStepInputs limits the inputs that are handled in one step, and so in one commit.
	maxStepInputs = 256
	// restartDelay is the pause before a restart, after a failure that did not end the term.
	restartDelay = time.Second
	// shutdownTimeout is how long tasks get to return after their term has ended.
	shutdownTimeout = 5 * time.Second
	// expireInterval is how often expired videos are removed from the archive.
	expireInterval = 10 * time.Minute
)

// errTermEnded is returned to requests that are pending when a term ends. Their writes may still reach Consul.
var errTermEnded = fmt.Errorf("this agent lost leadership while storing the request; %w (%w)", gang.ErrOutcomeUnknown, gang.ErrNotLeading)

// Config holds the service's settings and dependencies.
type Config struct {
	Settings
	// WebhooksOnly is set on a cluster without videos. Only Machine, Records, Endings, Sender and Log are needed then.
	WebhooksOnly bool

	Records Records
	Endings Endings
	Gangs   Gangs
	Pinner  Pinner // optional
	Nodes   validation.Nodes
	Inspect validation.Inspector
	Sender  Sender
	Archive Archive
	Index   Index // optional
	Blobs   *blob.Store
	Log     hclog.Logger
	Metrics *Metrics
}

// Service is the video service. Every agent has one, but requests that need the state machine are served only while
// Lead runs, and otherwise fail with gang.ErrNotLeading. Its methods are safe for concurrent use.
//
// Invariant: only the loop's goroutine touches the state machine, and it commits a step's writes before it performs
// the step's actions or serves a query. Thus no response or side effect reflects a write that a failover could undo.
type Service struct {
	cfg          Config
	settings     atomic.Pointer[Settings] // the current settings; cfg holds only the initial ones
	watchers     *mailbox.Watchers[video.ID]
	changedGangs *changeSet
	waits        waitCache

	sizeChecks *mailbox.Memo[sizeCheckKey, []gang.SizeRefusal]

	admission   priority.Semaphore // limits the decoded frames held in memory
	decoders    *validation.Dispatcher
	validations *tracker

	mu        sync.Mutex
	activeRun *loopRun
}

// New returns a service. Call Lead to run it.
func New(cfg Config) *Service {
	if cfg.Metrics == nil {
		cfg.Metrics = NewMetrics()
	}
	s := &Service{
		cfg: cfg, watchers: mailbox.NewWatchers[video.ID](maxWatchers), changedGangs: newChangeSet(),
		sizeChecks: mailbox.NewMemo[sizeCheckKey, []gang.SizeRefusal](maxSizeChecks, sizeCheckTTL),
		admission:  priority.Semaphore{Overcommit: true}, validations: newTracker(cfg.Metrics.validating),
		decoders: validation.NewDispatcher(validation.Config{Nodes: cfg.Nodes, Blobs: cfg.Blobs, Inspect: cfg.Inspect, Log: cfg.Log, Decodes: cfg.Metrics.decodes}),
	}
	s.settings.Store(&cfg.Settings)
	return s
}

// loopRun holds the channels and workers of one run of the loop. A run starts by loading the records, and ends with
// the loss of leadership or with a failed commit. One term can therefore have several runs.
type loopRun struct {
	ctx        context.Context
	leadership Term
	inputs     chan video.Input
	requests   chan video.Input
	queries    chan func(*video.StateMachine)
	replies    *mailbox.Replies
	pool       *pool
	settings   *Settings // the settings last passed to the state machine
	// corrupt holds the keys of records that could not be decoded. Those records stay in Consul.
	corrupt map[string]bool
}

// Lead runs the state machine until ctx is done or leadership is lost. A failure in the video service does not end
// the term: the scheduler keeps running, and the service restarts from the stored records.
func (s *Service) Lead(ctx context.Context, leadership Term) {
	for ctx.Err() == nil {
		err := s.runOnce(ctx, leadership)
		select {
		case <-leadership.Lost():
			return
		case <-ctx.Done():
			return
		default:
			s.cfg.Log.Error("restarting the video service", "error", err)
		}
		select {
		case <-time.After(restartDelay):
		case <-leadership.Lost():
			return
		case <-ctx.Done():
		}
	}
}

func (s *Service) runOnce(parent context.Context, leadership Term) error {
	ctx, cancel := context.WithCancel(parent)
	defer cancel()
	snapshot, corrupt, err := s.load(ctx)
	if err != nil {
		return err
	}
	run := &loopRun{
		ctx: ctx, leadership: leadership, inputs: make(chan video.Input, maxInputs), requests: make(chan video.Input),
		queries: make(chan func(*video.StateMachine)), replies: mailbox.NewReplies(maxRequests), pool: newPool(ctx), corrupt: corrupt,
	}
	run.settings = s.settings.Load()
	machine := video.NewStateMachine(run.settings.Machine, time.Now(), snapshot)
	// Subscribe again, because a restart within the term may follow a commit whose outcome was unknown.
	if err := s.cfg.Endings.Subscribe(ctx, video.Subscribers(snapshot.Endpoints)); err != nil {
		return err
	}
	for _, id := range machine.LiveGangs() {
		s.changedGangs.add(id)
	}
	var background sync.WaitGroup
	background.Go(func() { s.announce(run) })
	if !s.cfg.WebhooksOnly {
		s.cfg.Log.Info("video service started", "videos", len(snapshot.Videos))
		background.Go(func() { s.watchGangs(run) })
		background.Go(func() { s.expireArchive(run) })
		background.Go(func() { s.refreshWatchedWaits(run) })
	}
	s.setActiveRun(run)
	defer func() {
		s.setActiveRun(nil)
		cancel()
		run.replies.Close(errTermEnded)
		background.Wait()
		if !run.pool.wait(shutdownTimeout) {
			s.cfg.Log.Warn("abandoning a video task that did not stop", "waited", shutdownTimeout)
		}
	}()
	return s.loop(run, machine)
}

func (s *Service) setActiveRun(run *loopRun) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.activeRun = run
}

func (s *Service) currentRun() (*loopRun, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.activeRun == nil {
		return nil, fmt.Errorf("videos and webhooks are still loading, or this agent is not the leader: %w", gang.ErrNotLeading)
	}
	return s.activeRun, nil
}

// loop feeds inputs, queries and ticks to the state machine. Inputs that arrive during a commit form the next step.
func (s *Service) loop(run *loopRun, machine *video.StateMachine) error {
	tick := time.NewTicker(tickInterval)
	defer tick.Stop()
	if err := s.step(run, machine, video.Tick{}); err != nil {
		return err
	}
	for {
		var err error
		select {
		case in := <-run.inputs:
			err = s.step(run, machine, run.gatherInputs(in)...)
		case in := <-run.requests:
			err = s.step(run, machine, run.gatherInputs(in)...)
		case read := <-run.queries:
			read(machine)
		case <-tick.C:
			err = s.step(run, machine, video.Tick{})
		case <-run.leadership.Lost():
			return errors.New("the leadership term ended")
		case <-run.ctx.Done():
			return run.ctx.Err()
		}
		if err != nil {
			return err
		}
	}
}

func (run *loopRun) gatherInputs(first video.Input) []video.Input {
	return mailbox.Gather(first, maxStepInputs, run.inputs, run.requests)
}

// step runs one step of the state machine, commits its writes, and then performs its actions. If there are no writes,
// it still verifies leadership before actions that publish or remove data, which a deposed leader must not do.
func (s *Service) step(run *loopRun, machine *video.StateMachine, inputs ...video.Input) error {
	out := machine.Step(time.Now(), run.withSettings(s.settings.Load(), inputs)...)
	if len(out.Batches) > 0 || needsLeadershipCheck(out.Actions) {
		if _, err := run.leadership.Commit(run.ctx, out.Batches); err != nil {
			return fmt.Errorf("write %d changes of videos: %w", len(out.Batches), err)
		}
	}
	for _, a := range out.Actions {
		s.perform(run, a)
	}
	return nil
}

func needsLeadershipCheck(actions []video.Action) bool {
	for _, a := range actions {
		switch a.(type) {
		case video.Publish, video.Erase, video.Purge, video.Archive:
			return true
		}
	}
	return false
}

// send passes an input to the loop. It blocks while the input queue is full.
func (run *loopRun) send(in video.Input) {
	select {
	case run.inputs <- in:
	case <-run.ctx.Done():
	}
}

// expireArchive periodically removes videos whose retention has ended from the archive, until the term ends.
func (s *Service) expireArchive(run *loopRun) {
	retention := s.cfg.Machine.Retention
	for more := false; retention > 0 && run.ctx.Err() == nil; {
		if !more {
			select {
			case <-time.After(expireInterval):
			case <-run.ctx.Done():
				return
			}
		}
		_, err := run.leadership.Commit(run.ctx, nil) // a deposed leader must not remove anything
		if err == nil {
			more, err = s.cfg.Archive.Expire(run.ctx, time.Now().Add(-retention))
		}
		if err != nil && run.ctx.Err() == nil {
			more = false
			s.cfg.Log.Warn("failed to prune the video archive", "error", err)
		}
	}
}

// load reads all records from Consul. Corrupt records are logged, skipped and left in place.
func (s *Service) load(ctx context.Context) (snapshot video.Snapshot, corrupt map[string]bool, err error) {
	corrupt = make(map[string]bool)
	for _, kind := range []struct {
		prefix   string
		ofVideos bool
		add      func(KV) error
	}{
		{video.Prefix, true, decodeInto(&snapshot.Videos, video.Decode)},
		{video.UsagePrefix, true, decodeInto(&snapshot.Usage, video.DecodeUsage)},
		{video.TrialPrefix, true, decodeInto(&snapshot.Trials, video.DecodeTrial)},
		{video.EndpointPrefix, false, decodeInto(&snapshot.Endpoints, video.DecodeEndpoint)},
		{video.DeliveryPrefix, false, decodeInto(&snapshot.Deliveries, video.DecodeDelivery)},
	} {
		if kind.ofVideos && s.cfg.WebhooksOnly {
			continue // leave any videos from an earlier configuration untouched
		}
		records, err := s.cfg.Records.Load(ctx, kind.prefix)
		if err != nil {
			return snapshot, nil, fmt.Errorf("read %s: %w", kind.prefix, err)
		}
		for _, kv := range records {
			err := kind.add(kv)
			if errors.Is(err, gang.ErrNewerSchema) {
				return snapshot, nil, err
			}
			if err != nil {
				corrupt[kv.Key] = true
				s.cfg.Log.Error("skipping a corrupt record", "key", kv.Key, "error", err)
			}
		}
	}
	return snapshot, corrupt, nil
}

func decodeInto[T any](to *[]*T, decode func(string, []byte) (*T, error)) func(KV) error {
	return func(kv KV) error {
		r, err := decode(kv.Key, kv.Value)
		if err == nil {
			*to = append(*to, r)
		}
		return err
	}
}

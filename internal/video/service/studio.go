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
	tickEvery = time.Second
	// maxRequests of users wait at one time, and maxInputs from elsewhere.
	maxRequests = 1024
	maxInputs   = 4096
	// maxWatchers follow videos at one time.
	maxWatchers = 8192
	// maxTogether inputs become durable in one go.
	maxTogether = 256
	// restart is the pause after a failure that did not end the term.
	restart = time.Second
	// lastWord is how long a term's tasks have to end after it.
	lastWord = 5 * time.Second
	// expireEvery is how often the archive is looked through for what is to leave it.
	expireEvery = 10 * time.Minute
)

// errTermEnded is for who waits at the end: what was asked for may be on its way to Consul.
var errTermEnded = fmt.Errorf("this agent lost leadership while storing the request; %w (%w)", gang.ErrOutcomeUnknown, gang.ErrNotLeading)

// Config is what a studio is made of.
type Config struct {
	Settings
	// WebhooksOnly is set on a cluster without videos. Only Desk, Records, Endings, Mailer and Log are needed then.
	WebhooksOnly bool

	Records Records
	Endings Endings
	Gangs   Gangs
	Pinner  Pinner // optional
	Nodes   validation.Nodes
	Inspect validation.Inspector
	Mailer  Mailer
	Archive Archive
	Index   Index // optional
	Blobs   *blob.Store
	Log     hclog.Logger
	Metrics *Metrics
}

// Studio takes requests on all agents, and serves them on the one that leads.
type Studio struct {
	cfg      Config
	settings atomic.Pointer[Settings] // supersedes their initial values in cfg
	watchers *mailbox.Watchers[video.ID]
	news     *news
	waits    waits

	sizeChecks *mailbox.Memo[offer, []gang.SizeRefusal]

	admission   priority.Semaphore // bounds the frames in memory
	decoders    *validation.Dispatcher
	validations *tracker

	mu   sync.Mutex
	term *term
}

// New makes a studio. Lead runs it.
func New(cfg Config) *Studio {
	if cfg.Metrics == nil {
		cfg.Metrics = NewMetrics()
	}
	s := &Studio{
		cfg: cfg, watchers: mailbox.NewWatchers[video.ID](maxWatchers), news: newNews(),
		sizeChecks: mailbox.NewMemo[offer, []gang.SizeRefusal](maxSizeChecks, sizeCheckLasts),
		admission:  priority.Semaphore{Overcommit: true}, validations: newTracker(cfg.Metrics.validating),
		decoders: validation.NewDispatcher(validation.Config{Nodes: cfg.Nodes, Blobs: cfg.Blobs, Inspect: cfg.Inspect, Log: cfg.Log, Decodes: cfg.Metrics.decodes}),
	}
	s.settings.Store(&cfg.Settings)
	return s
}

// term is one time of leading, between two reads of the records.
type term struct {
	ctx      context.Context
	held     Term
	inputs   chan video.Input
	requests chan video.Input
	queries  chan func(*video.Desk)
	replies  *mailbox.Replies
	pool     *pool
	settings *Settings // that the desk has
	// damaged are the keys of records that cannot be read, and stay.
	damaged map[string]bool
}

// Lead runs the desk until ctx ends or the term does. What goes wrong with it alone does not end
// the term: the scheduler goes on, and the desk begins anew from the records.
func (s *Studio) Lead(ctx context.Context, held Term) {
	for ctx.Err() == nil {
		err := s.run(ctx, held)
		select {
		case <-held.Lost():
			return
		case <-ctx.Done():
			return
		default:
			s.cfg.Log.Error("restarting the video service", "error", err)
		}
		select {
		case <-time.After(restart):
		case <-held.Lost():
			return
		case <-ctx.Done():
		}
	}
}

func (s *Studio) run(parent context.Context, held Term) error {
	ctx, end := context.WithCancel(parent)
	defer end()
	found, damaged, err := s.load(ctx)
	if err != nil {
		return err
	}
	t := &term{
		ctx: ctx, held: held, inputs: make(chan video.Input, maxInputs), requests: make(chan video.Input),
		queries: make(chan func(*video.Desk)), replies: mailbox.NewReplies(maxRequests), pool: newPool(ctx), damaged: damaged,
	}
	t.settings = s.settings.Load()
	desk := video.NewDesk(t.settings.Desk, time.Now(), found)
	// A restart within the term may follow a commit whose outcome was unknown.
	if err := s.cfg.Endings.Subscribe(ctx, video.Subscribers(found.Endpoints)); err != nil {
		return err
	}
	for _, id := range desk.Live() {
		s.news.add(id)
	}
	var followers sync.WaitGroup
	followers.Go(func() { s.announce(t) })
	if !s.cfg.WebhooksOnly {
		s.cfg.Log.Info("video service started", "videos", len(found.Videos))
		followers.Go(func() { s.follow(t) })
		followers.Go(func() { s.expire(t) })
		followers.Go(func() { s.surveyWatched(t) })
	}
	s.set(t)
	defer func() {
		s.set(nil)
		end()
		t.replies.Abandon(errTermEnded)
		followers.Wait()
		if !t.pool.wait(lastWord) {
			s.cfg.Log.Warn("abandoning a video task that did not stop", "waited", lastWord)
		}
	}()
	return s.turn(t, desk)
}

func (s *Studio) set(t *term) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.term = t
}

func (s *Studio) leading() (*term, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.term == nil {
		return nil, fmt.Errorf("videos and webhooks are still loading, or this agent is not the leader: %w", gang.ErrNotLeading)
	}
	return s.term, nil
}

// turn is the loop. What comes while it commits is taken in together afterwards.
func (s *Studio) turn(t *term, desk *video.Desk) error {
	tick := time.NewTicker(tickEvery)
	defer tick.Stop()
	if err := s.step(t, desk, video.Tick{}); err != nil {
		return err
	}
	for {
		var err error
		select {
		case in := <-t.inputs:
			err = s.step(t, desk, t.waiting(in)...)
		case in := <-t.requests:
			err = s.step(t, desk, t.waiting(in)...)
		case read := <-t.queries:
			read(desk)
		case <-tick.C:
			err = s.step(t, desk, video.Tick{})
		case <-t.held.Lost():
			return errors.New("the leadership term ended")
		case <-t.ctx.Done():
			return t.ctx.Err()
		}
		if err != nil {
			return err
		}
	}
}

func (t *term) waiting(first video.Input) []video.Input {
	return mailbox.Gather(first, maxTogether, t.inputs, t.requests)
}

// step decides, writes, and then acts. Without anything to write the lock is asked for where
// something is to be done that another leader must not find undone, or done.
func (s *Studio) step(t *term, desk *video.Desk, inputs ...video.Input) error {
	out := desk.Step(time.Now(), t.withSettings(s.settings.Load(), inputs)...)
	if len(out.Batches) > 0 || needsLock(out.Actions) {
		if _, err := t.held.Commit(t.ctx, out.Batches); err != nil {
			return fmt.Errorf("write %d changes of videos: %w", len(out.Batches), err)
		}
	}
	for _, a := range out.Actions {
		s.do(t, a)
	}
	return nil
}

func needsLock(actions []video.Action) bool {
	for _, a := range actions {
		switch a.(type) {
		case video.Publish, video.Erase, video.Forget, video.Archive:
			return true
		}
	}
	return false
}

// tell hands an input to the desk; it waits while the desk is behind.
func (t *term) tell(in video.Input) {
	select {
	case t.inputs <- in:
	case <-t.ctx.Done():
	}
}

// expire has old videos leave the archive.
func (s *Studio) expire(t *term) {
	keep := s.cfg.Desk.Keep
	for more := false; keep > 0 && t.ctx.Err() == nil; {
		if !more {
			select {
			case <-time.After(expireEvery):
			case <-t.ctx.Done():
				return
			}
		}
		_, err := t.held.Commit(t.ctx, nil) // who does not lead removes nothing
		if err == nil {
			more, err = s.cfg.Archive.Expire(t.ctx, time.Now().Add(-keep))
		}
		if err != nil && t.ctx.Err() == nil {
			more = false
			s.cfg.Log.Warn("failed to prune the video archive", "error", err)
		}
	}
}

// load reads all records. Those that are damaged are left where they are, and told of.
func (s *Studio) load(ctx context.Context) (found video.Found, damaged map[string]bool, err error) {
	damaged = make(map[string]bool)
	for _, kind := range []struct {
		prefix   string
		ofVideos bool
		add      func(KV) error
	}{
		{video.Prefix, true, adder(&found.Videos, video.Decode)},
		{video.UsagePrefix, true, adder(&found.Usage, video.DecodeUsage)},
		{video.EndpointPrefix, false, adder(&found.Endpoints, video.DecodeEndpoint)},
		{video.DeliveryPrefix, false, adder(&found.Deliveries, video.DecodeDelivery)},
	} {
		if kind.ofVideos && s.cfg.WebhooksOnly {
			continue // those of an earlier configuration stay as they are
		}
		records, err := s.cfg.Records.Load(ctx, kind.prefix)
		if err != nil {
			return found, nil, fmt.Errorf("read %s: %w", kind.prefix, err)
		}
		for _, kv := range records {
			err := kind.add(kv)
			if errors.Is(err, gang.ErrLaterSchema) {
				return found, nil, err
			}
			if err != nil {
				damaged[kv.Key] = true
				s.cfg.Log.Error("skipping a corrupt record", "key", kv.Key, "error", err)
			}
		}
	}
	return found, damaged, nil
}

func adder[T any](to *[]*T, decode func(string, []byte) (*T, error)) func(KV) error {
	return func(kv KV) error {
		r, err := decode(kv.Key, kv.Value)
		if err == nil {
			*to = append(*to, r)
		}
		return err
	}
}

package logstream

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/connect"
	"github.com/gangd/gangd/internal/retry"
)

const (
	// MaxReads is half of the log reads that an agent serves concurrently for one tenant.
	MaxReads = 4
	// maxPolls is the most requests for new lines per second. With over 100 running gangs, each is polled less often.
	maxPolls = 200
	// finalLogsTimeout is how long an outage may delay the rest of the log of a gang that has ended.
	finalLogsTimeout = time.Minute
)

// Limits caps the load that one command puts on the agent, however many gangs it follows.
type Limits struct {
	reads *semaphore.Weighted
	polls *rate.Limiter
}

// NewLimits returns the limits for all streams of one command.
func NewLimits() *Limits {
	return &Limits{reads: semaphore.NewWeighted(MaxReads), polls: rate.NewLimiter(maxPolls, maxPolls)}
}

// Delivery is the next page of a gang's log, or the error that ended its stream.
type Delivery struct {
	Gang string
	Page client.LogPage
	Err  error
	// Retrying means that the stream continues after Err.
	Retrying bool
}

// Streams follows the logs of gangs. Start all streams first, and then pass each change of their gangs to Observe.
type Streams struct {
	c       *client.Client
	limits  *Limits
	query   client.LogQuery
	gangs   map[string]*logStream
	running sync.WaitGroup
	// lastEnded is the stream of the gang whose end was observed last.
	lastEnded *logStream
	// RetryOutages makes a stream retry during an outage for as long as its gang runs, and for finalLogsTimeout
	// afterwards. The caller must detect an agent that stays unavailable.
	RetryOutages bool
}

// logStream notifies the goroutine that reads a gang's log of changes in the gang's state.
type logStream struct {
	// started is closed once the gang has reached the selected attempt. ended is closed once the gang has ended.
	started, ended chan struct{}
	// done is closed once the stream has delivered everything.
	done chan struct{}
	// previous, if set, must be done before this stream delivers anything. It is set before started is closed.
	previous *logStream
}

// NewStreams returns Streams that read the lines that query selects.
func NewStreams(c *client.Client, limits *Limits, query client.LogQuery) *Streams {
	return &Streams{c: c, limits: limits, query: query, gangs: make(map[string]*logStream)}
}

// HasAttempt reports whether an attempt of a gang has started. Attempt 0 means any.
func HasAttempt(g client.Gang, attempt int) bool { return g.Attempt >= max(attempt, 1) }

// Start follows a gang's log, and makes no request while the gang waits for its first attempt. It calls deliver from another goroutine.
func (s *Streams) Start(ctx context.Context, g client.Gang, deliver func(Delivery)) {
	if !HasAttempt(g, s.query.Attempt) {
		s.StartAtFirstAttempt(ctx, g, deliver)
		return
	}
	s.add(ctx, g.ID, s.query, deliver)
	s.Observe(g)
}

// StartAtFirstAttempt is like Start, but reads from the first attempt of a new gang, which may have restarted before
// the first request.
func (s *Streams) StartAtFirstAttempt(ctx context.Context, g client.Gang, deliver func(Delivery)) {
	first := s.query
	first.Attempt = max(first.Attempt, 1)
	first.Tail = nil
	s.add(ctx, g.ID, first, deliver)
	s.Observe(g)
}

// StartNow is like Start, for a gang whose state is unknown.
func (s *Streams) StartNow(ctx context.Context, id string, deliver func(Delivery)) {
	close(s.add(ctx, id, s.query, deliver).started)
}

func (s *Streams) add(ctx context.Context, id string, first client.LogQuery, deliver func(Delivery)) *logStream {
	stream := &logStream{started: make(chan struct{}), ended: make(chan struct{}), done: make(chan struct{})}
	s.gangs[id] = stream
	s.running.Go(func() {
		defer close(stream.done)
		select {
		case <-stream.started:
		case <-stream.ended:
		case <-ctx.Done():
		}
		if !isClosed(stream.started) {
			return
		}
		if stream.previous != nil {
			<-stream.previous.done
		}
		if err := s.read(ctx, id, first, stream.ended, deliver); err != nil && ctx.Err() == nil {
			deliver(Delivery{Gang: id, Err: err})
		}
	})
	return stream
}

// Observe wakes the streams of gangs that have started or ended. Only one goroutine may call it.
//
// Several elements of an array can run between two calls. If the array runs one element at a time, their logs are
// delivered in the order of gangs, instead of concurrently.
func (s *Streams) Observe(gangs ...client.Gang) {
	for _, g := range gangs {
		stream := s.gangs[g.ID]
		if stream == nil {
			continue
		}
		if HasAttempt(g, s.query.Attempt) && !isClosed(stream.started) {
			if g.Array != nil && g.Array.MaxParallel == 1 {
				stream.previous = s.lastEnded
			}
			close(stream.started)
		}
		if g.State.Terminal() && !isClosed(stream.ended) {
			close(stream.ended)
			if isClosed(stream.started) {
				s.lastEnded = stream
			}
		}
	}
}

// Wait returns once every stream has delivered its last page or an error, or its context has ended.
func (s *Streams) Wait() { s.running.Wait() }

func (s *Streams) read(ctx context.Context, id string, q client.LogQuery, gangEnded <-chan struct{}, deliver func(Delivery)) error {
	ended := gangEnded // becomes nil once the gang's end has cut one polling delay short
	interrupted := false
	var giveUpAt time.Time // it applies once the gang has ended
	for {
		page, err := s.page(ctx, id, q)
		if !interrupted || !isClosed(gangEnded) {
			giveUpAt = time.Now().Add(finalLogsTimeout)
		}
		if err != nil && s.RetryOutages && connect.IsOutage(err) && time.Now().Before(giveUpAt) {
			if !interrupted {
				deliver(Delivery{Gang: id, Err: err, Retrying: true})
			}
			interrupted = true
			if err := retry.Sleep(ctx, client.LogPollInterval); err != nil {
				return err
			}
			continue
		}
		if err != nil {
			return err
		}
		interrupted = false
		if page.Complete && q.Attempt != s.query.Attempt { // only the first attempt is complete
			page.Complete = false
			page.More = true
		}
		deliver(Delivery{Gang: id, Page: page})
		if page.Complete {
			return nil
		}
		q = s.query
		q.Cursor = page.Cursor
		if page.More {
			continue
		}
		select {
		case <-ended:
			ended = nil
			continue
		case <-time.After(client.LogPollInterval):
		case <-ctx.Done():
		}
		if err := s.limits.polls.Wait(ctx); err != nil {
			return err
		}
	}
}

func (s *Streams) page(ctx context.Context, id string, q client.LogQuery) (client.LogPage, error) {
	if err := s.limits.reads.Acquire(ctx, 1); err != nil {
		return client.LogPage{}, err
	}
	defer s.limits.reads.Release(1)
	return s.c.LogPage(ctx, id, q)
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

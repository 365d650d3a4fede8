package service

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gangd/gangd/internal/video"
)

const (
	// waitQueryTimeout is how long a response waits for the scheduler before it omits the expected times.
	waitQueryTimeout = 2 * time.Second
	// waitRefreshInterval is the pause between two refreshes of the waits of watched videos.
	waitRefreshInterval = time.Second
)

// waitCache holds the latest waits of the videos that have an event stream, so that streams share their queries to
// the scheduler. The map is replaced, never modified.
type waitCache struct {
	watched atomic.Pointer[map[video.ID]watchedWait]
}

// watchedWait is the cached wait of a video that has an event stream.
type watchedWait struct {
	video.Wait
	// state is the video's state at the time of the query.
	state video.State
	// announced is the wait at the time when the video's watchers were last woken.
	announced video.Wait
}

func (c *waitCache) get(id video.ID) (last watchedWait, known bool) {
	if all := c.watched.Load(); all != nil {
		last, known = (*all)[id]
	}
	return last, known
}

// Waits returns the wait of each video, with at most one query to the scheduler. If that fails, times are unknown.
func (s *Service) Waits(ctx context.Context, videos []video.View) []video.Wait {
	out := make([]video.Wait, len(videos))
	var ids []video.ID
	var indexes []int
	for i := range videos {
		v := &videos[i]
		switch last, known := s.waits.get(v.ID); {
		case !v.HasWait():
		case known && last.state == v.State:
			out[i] = last.At(time.Now())
		default:
			ids = append(ids, v.ID)
			indexes = append(indexes, i)
		}
	}
	if len(ids) > 0 {
		found, _ := s.queryWaits(ctx, func(m *video.StateMachine) *video.WaitQuery { return m.WaitQuery(ids, s.forecastValidation) })
		for n, w := range found {
			out[indexes[n]] = w
		}
	}
	return out
}

// Preview returns the wait of a video if it were created now.
func (s *Service) Preview(ctx context.Context, tenant string, p *video.Plan) video.Wait {
	found, _ := s.queryWaits(ctx, func(m *video.StateMachine) *video.WaitQuery {
		return m.WaitQueryForPlan(tenant, p, time.Now(), s.forecastValidation)
	})
	if len(found) == 0 {
		return video.Wait{}
	}
	return found[0]
}

// queryWaits queries the state machine, and then the scheduler. If only the latter fails, it returns waits without
// times, and the error.
func (s *Service) queryWaits(ctx context.Context, prepare func(*video.StateMachine) *video.WaitQuery) ([]video.Wait, error) {
	ctx, cancel := context.WithTimeout(ctx, waitQueryTimeout)
	defer cancel()
	query, err := read(ctx, s, func(m *video.StateMachine) (*video.WaitQuery, error) { return prepare(m), nil })
	if err != nil {
		return nil, err
	}
	forecasts, err := s.cfg.Gangs.ForecastGangs(ctx, query.Request)
	return query.Waits(forecasts, time.Now()), err
}

// refreshWatchedWaits periodically refreshes the cache, and wakes the streams whose waits have changed, until the
// term ends.
func (s *Service) refreshWatchedWaits(run *loopRun) {
	defer s.waits.watched.Store(nil)
	for {
		select {
		case <-time.After(waitRefreshInterval):
		case <-run.ctx.Done():
			return
		}
		next := make(map[video.ID]watchedWait)
		var changed []video.ID
		for ids := range slices.Chunk(s.watchers.Keys(), maxPollBatch) {
			changed = append(changed, s.refreshWaits(run.ctx, ids, next)...)
		}
		s.waits.watched.Store(&next)
		for _, id := range changed {
			s.watchers.Notify(id)
		}
	}
}

// refreshWaits adds the waits of some videos to next, and returns those that differ from what was announced.
func (s *Service) refreshWaits(ctx context.Context, ids []video.ID, next map[video.ID]watchedWait) (changed []video.ID) {
	var query *video.WaitQuery
	found, err := s.queryWaits(ctx, func(m *video.StateMachine) *video.WaitQuery {
		query = m.WaitQuery(ids, s.forecastValidation)
		return query
	})
	for i, id := range ids {
		last, known := s.waits.get(id)
		mustNotify := !known // the stream's current wait came from another query
		if err == nil {
			mustNotify = mustNotify || last.state != query.State(i)
			last.Wait = found[i]
			last.state = query.State(i)
		} else if !known { // cached waits are kept, so that a busy scheduler causes no events
			continue
		}
		if mustNotify || last.Differs(last.announced, time.Now()) {
			last.announced = last.Wait
			changed = append(changed, id)
		}
		next[id] = last
	}
	return changed
}

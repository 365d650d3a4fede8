package service

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/video"
)

const (
	// pollInterval is the minimum time between two status queries for changed gangs.
	pollInterval = 200 * time.Millisecond
	// maxPollBatch limits the gangs in one query, because the query occupies the scheduler's loop.
	maxPollBatch = 256
)

// changeSet holds the gangs of videos that have changed since their status was last read. It is safe for concurrent use.
type changeSet struct {
	mu    sync.Mutex
	ids   map[gang.ID]bool
	ready chan struct{}
}

func newChangeSet() *changeSet {
	return &changeSet{ids: make(map[gang.ID]bool), ready: make(chan struct{}, 1)}
}

func (c *changeSet) add(id gang.ID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ids[id] = true
	mailbox.Notify(c.ready)
}

func (c *changeSet) take(limit int) []gang.ID {
	c.mu.Lock()
	defer c.mu.Unlock()
	var out []gang.ID
	for id := range c.ids {
		if len(out) == limit {
			select { // signal that more remain
			case c.ready <- struct{}{}:
			default:
			}
			break
		}
		out = append(out, id)
		delete(c.ids, id)
	}
	return out
}

// GangChanged notifies the service that a gang has changed. It does not block.
func (s *Service) GangChanged(id gang.ID) {
	if _, ok := video.FromGangID(id); ok {
		s.changedGangs.add(id)
	}
}

// watchGangs reports the status of changed gangs to the state machine, until the term ends.
func (s *Service) watchGangs(run *loopRun) {
	for {
		select {
		case <-s.changedGangs.ready:
		case <-run.ctx.Done():
			return
		}
		changed := s.changedGangs.take(maxPollBatch)
		if err := s.pollGangs(run, changed); err != nil { // retry in the next round
			for _, id := range changed {
				s.changedGangs.add(id)
			}
		}
		select {
		case <-time.After(pollInterval):
		case <-run.ctx.Done():
		}
	}
}

func (s *Service) pollGangs(run *loopRun, changed []gang.ID) error {
	unseen := make(map[gang.ID]video.ID, len(changed))
	for _, id := range changed {
		unseen[id], _ = video.FromGangID(id)
	}
	ctx, cancel := context.WithTimeout(run.ctx, gangTimeout)
	defer cancel()
	found, err := s.cfg.Gangs.Statuses(ctx, changed)
	if err != nil {
		return err
	}
	for _, g := range found {
		run.send(video.GangUpdated{ID: unseen[g.ID], Status: g})
		delete(unseen, g.ID)
	}
	for id, videoID := range unseen {
		s.startTask(run, lookupTask, videoID, gangTimeout, func(ctx context.Context) video.Input { return s.lookUpGang(ctx, id, videoID) })
	}
	return nil
}

// lookUpGang finds a gang that may have moved from Consul to the archive. It runs as a task, so that a slow archive
// does not delay the updates of other gangs.
func (s *Service) lookUpGang(ctx context.Context, id gang.ID, videoID video.ID) video.Input {
	g, err := s.cfg.Gangs.Gang(ctx, id)
	switch {
	case errors.Is(err, gang.ErrNotFound):
		return video.GangMissing{ID: videoID, Gang: id}
	case err != nil:
		s.changedGangs.add(id)
		return nil
	}
	return video.GangUpdated{ID: videoID, Status: g}
}

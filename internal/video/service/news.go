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
	lookEvery = 200 * time.Millisecond
	// maxPollBatch limits the gangs in one query, because the query occupies the scheduler's loop.
	maxLook = 256
)

// changeSet holds the videos whose gangs have changed since their status was last read. It is safe for concurrent use.
type news struct {
	mu   sync.Mutex
	of   map[video.ID]bool
	some chan struct{}
}

func newNews() *news { return &news{of: make(map[video.ID]bool), some: make(chan struct{}, 1)} }

func (n *news) add(id video.ID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.of[id] = true
	mailbox.Notify(n.some)
}

func (n *news) take(most int) []video.ID {
	n.mu.Lock()
	defer n.mu.Unlock()
	var out []video.ID
	for id := range n.of {
		if len(out) == most {
			select { // signal that more remain
			case n.some <- struct{}{}:
			default:
			}
			break
		}
		out = append(out, id)
		delete(n.of, id)
	}
	return out
}

// GangChanged notifies the service that a gang has changed. It does not block.
func (s *Studio) GangChanged(id gang.ID) {
	if v, is := video.OfGang(id); is {
		s.news.add(v)
	}
}

// watchGangs reports the status of changed gangs to the state machine, until the term ends.
func (s *Studio) follow(t *term) {
	for {
		select {
		case <-s.news.some:
		case <-t.ctx.Done():
			return
		}
		changed := s.news.take(maxLook)
		if err := s.look(t, changed); err != nil { // retry in the next round
			for _, id := range changed {
				s.news.add(id)
			}
		}
		select {
		case <-time.After(lookEvery):
		case <-t.ctx.Done():
		}
	}
}

func (s *Studio) look(t *term, changed []video.ID) error {
	ids := make([]gang.ID, len(changed))
	unseen := make(map[gang.ID]video.ID, len(changed))
	for i, id := range changed {
		ids[i] = id.GangID()
		unseen[ids[i]] = id
	}
	ctx, cancel := context.WithTimeout(t.ctx, gangTime)
	defer cancel()
	found, err := s.cfg.Gangs.Statuses(ctx, ids)
	if err != nil {
		return err
	}
	for _, g := range found {
		t.tell(video.GangSeen{ID: unseen[g.ID], Status: g})
		delete(unseen, g.ID)
	}
	for id, of := range unseen {
		s.task(t, lookups, of, gangTime, func(ctx context.Context) video.Input { return s.lookUp(ctx, id, of) })
	}
	return nil
}

// lookUpGang finds a gang that may have moved from Consul to the archive. It runs as a task, so that a slow archive
// does not delay the updates of other gangs.
func (s *Studio) lookUp(ctx context.Context, id gang.ID, of video.ID) video.Input {
	g, err := s.cfg.Gangs.Gang(ctx, id)
	switch {
	case errors.Is(err, gang.ErrNotFound):
		return video.GangGone{ID: of}
	case err != nil:
		s.news.add(of)
		return nil
	}
	return video.GangSeen{ID: of, Status: g}
}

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
	// lookEvery is the least pause between two looks at the gangs that have changed.
	lookEvery = 200 * time.Millisecond
	// maxLook gangs are looked at together: the scheduler's loop has to spare the time.
	maxLook = 256
)

// news are the videos whose gangs have changed since they were last looked at.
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
			select { // there are more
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

// GangChanged is told of each gang that has. It does not wait.
func (s *Studio) GangChanged(id gang.ID) {
	if v, is := video.OfGang(id); is {
		s.news.add(v)
	}
}

// follow tells the desk how the gangs of its videos stand.
func (s *Studio) follow(t *term) {
	for {
		select {
		case <-s.news.some:
		case <-t.ctx.Done():
			return
		}
		changed := s.news.take(maxLook)
		if err := s.look(t, changed); err != nil { // another time it is told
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

// lookUp finds a gang that has left Consul, in the archive: no other is to wait for that.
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

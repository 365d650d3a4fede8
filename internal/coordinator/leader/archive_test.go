package leader

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/gangd/gangd/internal/gang"
)

// shelf is an archive with one gang.
type shelf struct {
	noArchive
	g    gang.Status
	away error
}

func (s shelf) Find(_ context.Context, id gang.ID) (gang.Status, error) {
	if id != s.g.ID && s.away == nil {
		return s.noArchive.Find(context.Background(), id)
	}
	return s.g, s.away
}

// Whoever asks does not see where a gang is.
func TestAnArchivedGangIsAnsweredAsBefore(t *testing.T) {
	old := gang.Status{}
	old.ID = "old-00000000"
	old.State = gang.Succeeded
	inBubble(t, func(t *testing.T, ctx context.Context, b *bench) {
		if g, err := b.loop.Gang(ctx, old.ID); err != nil || g.State != gang.Succeeded {
			t.Errorf("get: %+v, %v", g, err)
		}
		if o, err := b.loop.Outlook(ctx, old.ID); err != nil || o.State != gang.Succeeded {
			t.Errorf("explain: %+v, %v", o, err)
		}
		events, err := b.loop.Watch(ctx, old.ID)
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if g := <-events; g.State != gang.Succeeded {
			t.Errorf("events: %+v", g)
		}
		if _, more := <-events; more {
			t.Error("there are events after the last one")
		}
		for what, ask := range map[error]func() (gang.Status, error){
			gang.ErrTerminal:   func() (gang.Status, error) { return b.loop.Cancel(ctx, old.ID) },
			gang.ErrNotWaiting: func() (gang.Status, error) { return b.loop.Hold(ctx, old.ID, true, gang.ByTenant) },
			gang.ErrNotFound:   func() (gang.Status, error) { return b.loop.Gang(ctx, "other-00000000") },
		} {
			if _, err := ask(); !errors.Is(err, what) {
				t.Errorf("%v, not %v", err, what)
			}
		}
	}, func(cfg *LoopConfig) { cfg.Archive = shelf{g: old} })
	inBubble(t, func(t *testing.T, ctx context.Context, b *bench) {
		if _, err := b.loop.Gang(ctx, old.ID); !errors.Is(err, gang.ErrNotNow) {
			t.Errorf("while the archive is away: %v", err)
		}
	}, func(cfg *LoopConfig) { cfg.Archive = shelf{away: errors.New("connection refused")} })
}

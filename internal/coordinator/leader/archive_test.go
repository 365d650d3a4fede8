package leader

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// fakeArchive is an archive with one gang.
type fakeArchive struct {
	noArchive
	g   ganginfo.Status
	err error
}

func (s fakeArchive) Find(_ context.Context, id gang.ID) (ganginfo.Status, error) {
	if id != s.g.ID && s.err == nil {
		return s.noArchive.Find(context.Background(), id)
	}
	return s.g, s.err
}

// Clients cannot tell whether a gang is in Consul or in the archive.
func TestLoop_ServesArchivedGangs(t *testing.T) {
	old := ganginfo.Status{}
	old.ID = "old-00000000"
	old.State = gang.Succeeded
	withLoop(t, func(t *testing.T, ctx context.Context, b *harness) {
		if g, err := b.loop.Gang(ctx, old.ID); err != nil || g.State != gang.Succeeded {
			t.Errorf("get: %+v, %v", g, err)
		}
		if o, err := b.loop.Explain(ctx, old.ID); err != nil || o.State != gang.Succeeded {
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
		for wantErr, request := range map[error]func() (ganginfo.Status, error){
			gang.ErrTerminal:   func() (ganginfo.Status, error) { return b.loop.Cancel(ctx, old.ID) },
			gang.ErrNotWaiting: func() (ganginfo.Status, error) { return b.loop.Hold(ctx, old.ID, true, gang.ByTenant) },
			gang.ErrNotFound:   func() (ganginfo.Status, error) { return b.loop.Gang(ctx, "other-00000000") },
		} {
			if _, err := request(); !errors.Is(err, wantErr) {
				t.Errorf("%v, not %v", err, wantErr)
			}
		}
	}, func(cfg *LoopConfig) { cfg.Archive = fakeArchive{g: old} })
	withLoop(t, func(t *testing.T, ctx context.Context, b *harness) {
		if _, err := b.loop.Gang(ctx, old.ID); !errors.Is(err, gang.ErrNotNow) {
			t.Errorf("during an archive outage: %v", err)
		}
	}, func(cfg *LoopConfig) { cfg.Archive = fakeArchive{err: errors.New("connection refused")} })
}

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
	status ganginfo.Status
	err    error
}

func (s fakeArchive) Find(_ context.Context, id gang.ID) (ganginfo.Status, error) {
	if id != s.status.ID && s.err == nil {
		return s.noArchive.Find(context.Background(), id)
	}
	return s.status, s.err
}

// Clients cannot tell whether a gang is in Consul or in the archive.
func TestLoop_ServesArchivedGangs(t *testing.T) {
	old := ganginfo.Status{}
	old.ID = "old-00000000"
	old.State = gang.Succeeded
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		if g, err := h.loop.Gang(ctx, old.ID); err != nil || g.State != gang.Succeeded {
			t.Errorf("get: %+v, %v", g, err)
		}
		if o, err := h.loop.Explain(ctx, old.ID); err != nil || o.State != gang.Succeeded {
			t.Errorf("explain: %+v, %v", o, err)
		}
		events, err := h.loop.Watch(ctx, old.ID)
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if g := <-events; g.State != gang.Succeeded {
			t.Errorf("events: %+v", g)
		}
		if _, more := <-events; more {
			t.Error("the watch sent an event after the terminal status")
		}
		for wantErr, request := range map[error]func() (ganginfo.Status, error){
			gang.ErrTerminal:   func() (ganginfo.Status, error) { return h.loop.Cancel(ctx, old.ID) },
			gang.ErrNotWaiting: func() (ganginfo.Status, error) { return h.loop.Hold(ctx, old.ID, true, gang.ByTenant) },
			gang.ErrNotFound:   func() (ganginfo.Status, error) { return h.loop.Gang(ctx, "other-00000000") },
		} {
			if _, err := request(); !errors.Is(err, wantErr) {
				t.Errorf("the request returned %v, want %v", err, wantErr)
			}
		}
	}, func(cfg *LoopConfig) { cfg.Archive = fakeArchive{status: old} })
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		if _, err := h.loop.Gang(ctx, old.ID); !errors.Is(err, gang.ErrNotNow) {
			t.Errorf("during an archive outage: %v", err)
		}
	}, func(cfg *LoopConfig) { cfg.Archive = fakeArchive{err: errors.New("connection refused")} })
}

package service

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/video"
)

func (h *harness) Subscribe(_ context.Context, tenants []string) error {
	h.locked(func() { h.subscribers = tenants })
	return nil
}

func (h *harness) AwaitEndings(ctx context.Context, _ int) (endings []ganginfo.Ending, err error) {
	for {
		h.locked(func() { endings = slices.Clone(h.endings) })
		if len(endings) > 0 {
			return endings, nil
		}
		select {
		case <-h.endingsChanged:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (h *harness) MarkAnnounced(_ context.Context, ids []gang.ID) error {
	h.locked(func() {
		h.endings = slices.DeleteFunc(h.endings, func(e ganginfo.Ending) bool { return slices.Contains(ids, e.ID) })
	})
	return nil
}

// The first commit stores the delivery, and the second its outcome.
func TestEndings_AreAnnouncedWithoutVideosAcrossFailovers(t *testing.T) {
	endpoint := video.Endpoint{Version: gang.SchemaVersion, ID: "wh_1", Tenant: "a", URL: "https://a.example", Events: video.GangEvents}
	for _, at := range []int{1, 2} {
		for _, written := range []bool{false, true} {
			runServiceWith(t, func(h *harness) {
				h.webhooksOnly = true
				h.loseAtCommit = at
				h.loseAfterWrite = written
				h.kv[video.EndpointPrefix+endpoint.ID] = gang.Encode(endpoint)
			}, func(ctx context.Context, h *harness) {
				if tenants, err := h.leader().Subscribers(ctx); err != nil || !slices.Equal(tenants, []string{"a"}) {
					t.Errorf("Subscribers = %q, %v; want tenant a", tenants, err)
				}
				h.locked(func() { h.endings = []ganginfo.Ending{{ID: "train-k3v9qd2m", Tenant: "a", State: gang.Succeeded}} })
				mailbox.Notify(h.endingsChanged)
				h.untilLocked("the next leader has nothing left to announce", func() bool { return h.terms == 2 && len(h.endings) == 0 })
				synctest.Wait()
				h.locked(func() {
					if got := slices.Compact(h.delivered); !slices.Equal(got, []string{"gang.ended train-k3v9qd2m"}) {
						t.Errorf("the term ends with commit %d, written: %t; the receiver got %q, want the gang.ended event", at, written, got)
					}
				})
			})
		}
	}
}

func TestEndings_SubscriptionPrecedesTheResponse(t *testing.T) {
	runService(t, func(ctx context.Context, h *harness) {
		err := h.leader().Register(ctx, video.Endpoint{ID: "wh_1", Tenant: "b", Events: video.GangEvents, Secrets: []string{"whsec_b"}})
		h.locked(func() {
			if err != nil || !slices.Equal(h.subscribers, []string{"b"}) {
				t.Errorf("subscribers after Register = %q, %v; want tenant b", h.subscribers, err)
			}
		})
	})
}

package service

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/video"
)

func (b *bench) Subscribe(_ context.Context, tenants []string) error {
	b.set(func() { b.subscribers = tenants })
	return nil
}

func (b *bench) AwaitEndings(ctx context.Context, _ int) (endings []gang.Ending, err error) {
	for {
		b.set(func() { endings = slices.Clone(b.endings) })
		if len(endings) > 0 {
			return endings, nil
		}
		select {
		case <-b.ended:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (b *bench) Announced(_ context.Context, ids []gang.ID) error {
	b.set(func() {
		b.endings = slices.DeleteFunc(b.endings, func(e gang.Ending) bool { return slices.Contains(ids, e.ID) })
	})
	return nil
}

// The first commit stores the delivery, and the second its outcome.
func TestEndings_AreAnnouncedWithoutVideosWhereverATermEnds(t *testing.T) {
	endpoint := video.Endpoint{Version: gang.SchemaVersion, ID: "wh_1", Tenant: "a", URL: "https://a.example", Events: video.GangEvents}
	for _, at := range []int{1, 2} {
		for _, written := range []bool{false, true} {
			inBubbleWith(t, func(b *bench) {
				b.webhooksOnly = true
				b.endAt = at
				b.after = written
				b.kv[video.EndpointPrefix+endpoint.ID] = gang.Encode(endpoint)
			}, func(ctx context.Context, b *bench) {
				if tenants, err := b.leader().Subscribers(ctx); err != nil || !slices.Equal(tenants, []string{"a"}) {
					t.Errorf("subscribers: %q, %v", tenants, err)
				}
				b.set(func() { b.endings = []gang.Ending{{ID: "train-k3v9qd2m", Tenant: "a", State: gang.Succeeded}} })
				mailbox.Notify(b.ended)
				b.sees("the next leader has nothing left to announce", func() bool { return b.terms == 2 && len(b.endings) == 0 })
				synctest.Wait()
				b.set(func() {
					if got := slices.Compact(b.heard); !slices.Equal(got, []string{"gang.ended train-k3v9qd2m"}) {
						t.Errorf("the term ends with commit %d, written: %t; the receiver got %q", at, written, got)
					}
				})
			})
		}
	}
}

func TestEndings_SubscriptionPrecedesTheAnswer(t *testing.T) {
	inBubble(t, func(ctx context.Context, b *bench) {
		err := b.leader().Register(ctx, video.Endpoint{ID: "wh_1", Tenant: "b", Events: video.GangEvents, Secrets: []string{"whsec_b"}})
		b.set(func() {
			if err != nil || !slices.Equal(b.subscribers, []string{"b"}) {
				t.Errorf("subscribers: %q, %v", b.subscribers, err)
			}
		})
	})
}

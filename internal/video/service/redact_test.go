package service

import (
	"context"
	"testing"

	"github.com/gangd/gangd/internal/video"
)

func TestDeletionRedactsTheGangDespiteFailures(t *testing.T) {
	for _, state := range []video.State{video.Running, video.Succeeded} {
		inBubble(t, func(ctx context.Context, b *bench) {
			id := b.becomes(ctx, b.ask(ctx, sea("a calm sea")).ID, state).ID
			b.set(func() { b.fails["redact"] = 3 })
			if err := b.leader().Delete(ctx, id); err != nil {
				b.t.Fatal(err)
			}
			b.sees("the gang is redacted", func() bool { return b.gangs[id.GangID()].Spec.Params == nil })
		})
	}
}

func TestAnArchivedVideoStaysUntilItsGangIsRedacted(t *testing.T) {
	inBubbleWith(t, func(b *bench) {
		b.desk.MaxEnded = 1
		b.fails["redact"] = 1
	}, func(ctx context.Context, b *bench) {
		id := b.becomes(ctx, b.ask(ctx, sea("first")).ID, video.Succeeded).ID
		b.ask(ctx, sea("second"))
		b.until("it is archived", func() bool { return !b.written(video.Key(id)) })
		if first, second := b.leader().Delete(ctx, id), b.leader().Delete(ctx, id); first == nil || second != nil {
			b.t.Errorf("got %v and %v, want a failure and a success", first, second)
		}
		b.sees("the gang is redacted", func() bool { return b.gangs[id.GangID()].Spec.Params == nil })
	})
}

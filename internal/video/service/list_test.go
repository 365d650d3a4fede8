package service

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/store/archive"
	"github.com/gangd/gangd/internal/video"
)

// withArchive finishes videos with the prompts a to e, of which Consul keeps two.
func withArchive(t *testing.T, f func(ctx context.Context, b *bench, ids []video.ID)) {
	inBubbleWith(t, func(b *bench) {
		b.desk.MaxEnded = 2
		b.indexed = &archive.Videos{Store: b.blobs}
	}, func(ctx context.Context, b *bench) {
		var ids []video.ID
		for _, prompt := range strings.Fields("a b c d e") {
			ids = append(ids, b.becomes(ctx, b.ask(ctx, sea(prompt)).ID, video.Succeeded).ID)
		}
		b.until("three are archived", func() bool { return !b.written(video.Key(ids[2])) })
		f(ctx, b, ids)
	})
}

// prompts follows all pages of a list, and calls visit with each video.
func (b *bench) prompts(ctx context.Context, want video.Selection, visit func(video.ID)) (prompts string) {
	for want.Limit = 2; ; {
		page, err := b.leader().List(ctx, want)
		if err != nil || page.More && len(page.Videos) != want.Limit {
			b.t.Fatalf("after %q: %d videos, %v", prompts, len(page.Videos), err)
		}
		for _, v := range page.Videos {
			prompts = prompts + v.Request.Prompt
			want.After = v.ID
			visit(v.ID)
		}
		if !page.More {
			return prompts
		}
	}
}

func TestList_CoversTheArchive(t *testing.T) {
	withArchive(t, func(ctx context.Context, b *bench, _ []video.ID) {
		for want, prompts := range map[video.Selection]string{
			{}: "edcba", {Tenant: "a", Oldest: true}: "abcde", {Tenant: "b"}: "",
			{Status: video.StatusCompleted}: "edcba", {Status: video.StatusFailed}: "", {Status: video.StatusQueued}: "",
		} {
			if got := b.prompts(ctx, want, func(video.ID) {}); got != prompts {
				b.t.Errorf("%+v: got %q, want %q", want, got, prompts)
			}
		}
	})
}

func TestList_ContinuesAfterADeletedVideo(t *testing.T) {
	withArchive(t, func(ctx context.Context, b *bench, ids []video.ID) {
		deleted := b.prompts(ctx, video.Selection{Tenant: "a"}, func(id video.ID) {
			if err := b.leader().Delete(ctx, id); err != nil {
				b.t.Error(err)
			}
		})
		if left := b.prompts(ctx, video.Selection{}, func(video.ID) {}); deleted != "edcba" || left != "" {
			b.t.Errorf("deleted %q, and %q is left", deleted, left)
		}
		if keys, err := b.blobs.Keys(ctx, "index/ended-videos/"); err != nil || len(keys) > 0 {
			b.t.Errorf("the index has %v, %v", keys, err)
		}
		if _, err := b.leader().List(ctx, video.Selection{Tenant: "b", After: ids[0], Limit: 1}); !errors.Is(err, video.ErrNotFound) {
			b.t.Errorf("after another tenant's video: %v", err)
		}
		if _, _, err := b.leader().Create(ctx, sea("a")); !errors.Is(err, video.ErrKeyTaken) {
			b.t.Errorf("the key of a deleted video: %v", err)
		}
	})
}

type unavailableIndex struct{ Index }

func (unavailableIndex) List(ctx context.Context, _ video.Selection, _ uint64) (video.ArchivePage, error) {
	<-ctx.Done()
	return video.ArchivePage{}, ctx.Err()
}

func TestList_DuringAnOutage(t *testing.T) {
	withArchive(t, func(ctx context.Context, b *bench, _ []video.ID) {
		b.leader().cfg.Index = unavailableIndex{}
		if page, err := b.leader().List(ctx, video.Selection{Limit: 10}); err != nil || len(page.Videos) != 2 || !page.ArchiveUnavailable {
			b.t.Errorf("got %d videos, %t, %v", len(page.Videos), page.ArchiveUnavailable, err)
		}
	})
}

func TestArchive_KeepsOnlyTheKeyOfADeletedVideo(t *testing.T) {
	withArchive(t, func(ctx context.Context, b *bench, _ []video.ID) {
		s := b.leader()
		ask := sea("f")
		id := video.NewID(b.held.SealKey(), ask.Tenant, ask.Key)
		if err := s.archive(ctx, &video.Record{ID: id, Tenant: ask.Tenant, Deleted: true}); err != nil {
			b.t.Fatal(err)
		}
		if _, err := s.Video(ctx, id); !errors.Is(err, video.ErrNotFound) {
			b.t.Errorf("look up: %v", err)
		}
		if _, _, err := s.Create(ctx, ask); !errors.Is(err, video.ErrKeyTaken) {
			b.t.Errorf("retry: %v", err)
		}
	})
}

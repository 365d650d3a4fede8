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
func withArchive(t *testing.T, f func(ctx context.Context, h *harness, ids []video.ID)) {
	runServiceWith(t, func(h *harness) {
		h.machineConfig.MaxEnded = 2
		h.indexed = &archive.Videos{Store: h.blobs}
	}, func(ctx context.Context, h *harness) {
		var ids []video.ID
		for _, prompt := range strings.Fields("a b c d e") {
			ids = append(ids, h.awaitState(ctx, h.create(ctx, submission(prompt)).ID, video.Succeeded).ID)
		}
		h.until("three are archived", func() bool { return !h.written(video.Key(ids[2])) })
		f(ctx, h, ids)
	})
}

// prompts follows all pages of a list, and calls visit with each video.
func (h *harness) prompts(ctx context.Context, want video.ListOptions, visit func(video.ID)) (prompts string) {
	for want.Limit = 2; ; {
		page, err := h.leader().List(ctx, want)
		if err != nil || page.More && len(page.Videos) != want.Limit {
			h.t.Fatalf("after %q: %d videos, %v", prompts, len(page.Videos), err)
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
	withArchive(t, func(ctx context.Context, h *harness, _ []video.ID) {
		for want, prompts := range map[video.ListOptions]string{
			{}: "edcba", {Tenant: "a", Oldest: true}: "abcde", {Tenant: "b"}: "",
			{Status: video.StatusCompleted}: "edcba", {Status: video.StatusFailed}: "", {Status: video.StatusQueued}: "",
		} {
			if got := h.prompts(ctx, want, func(video.ID) {}); got != prompts {
				h.t.Errorf("%+v: got %q, want %q", want, got, prompts)
			}
		}
	})
}

func TestList_ContinuesAfterADeletedVideo(t *testing.T) {
	withArchive(t, func(ctx context.Context, h *harness, ids []video.ID) {
		deleted := h.prompts(ctx, video.ListOptions{Tenant: "a"}, func(id video.ID) {
			if err := h.leader().Delete(ctx, id); err != nil {
				h.t.Error(err)
			}
		})
		if left := h.prompts(ctx, video.ListOptions{}, func(video.ID) {}); deleted != "edcba" || left != "" {
			h.t.Errorf("deleted %q, and %q is left", deleted, left)
		}
		if keys, err := h.blobs.Keys(ctx, "index/ended-videos/"); err != nil || len(keys) > 0 {
			h.t.Errorf("the index has %v, %v", keys, err)
		}
		if _, err := h.leader().List(ctx, video.ListOptions{Tenant: "b", After: ids[0], Limit: 1}); !errors.Is(err, video.ErrNotFound) {
			h.t.Errorf("after another tenant's video: %v", err)
		}
		if _, _, err := h.leader().Create(ctx, submission("a")); !errors.Is(err, video.ErrKeyTaken) {
			h.t.Errorf("the key of a deleted video: %v", err)
		}
	})
}

type unavailableIndex struct{ Index }

func (unavailableIndex) List(ctx context.Context, _ video.ListOptions, _ uint64) (video.ArchivePage, error) {
	<-ctx.Done()
	return video.ArchivePage{}, ctx.Err()
}

func TestList_DuringAnOutage(t *testing.T) {
	withArchive(t, func(ctx context.Context, h *harness, _ []video.ID) {
		h.leader().cfg.Index = unavailableIndex{}
		if page, err := h.leader().List(ctx, video.ListOptions{Limit: 10}); err != nil || len(page.Videos) != 2 || !page.ArchiveUnavailable {
			h.t.Errorf("got %d videos, %t, %v", len(page.Videos), page.ArchiveUnavailable, err)
		}
	})
}

func TestArchive_KeepsOnlyTheKeyOfADeletedVideo(t *testing.T) {
	withArchive(t, func(ctx context.Context, h *harness, _ []video.ID) {
		s := h.leader()
		sub := submission("f")
		id := video.NewID(h.term.SealKey(), sub.Tenant, sub.Key)
		if err := s.archive(ctx, &video.Record{ID: id, Tenant: sub.Tenant, Deleted: true}); err != nil {
			h.t.Fatal(err)
		}
		if _, err := s.Video(ctx, id); !errors.Is(err, video.ErrNotFound) {
			h.t.Errorf("look up: %v", err)
		}
		if _, _, err := s.Create(ctx, sub); !errors.Is(err, video.ErrKeyTaken) {
			h.t.Errorf("retry: %v", err)
		}
	})
}

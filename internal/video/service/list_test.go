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
		h.indexedArchive = &archive.Videos{Store: h.blobs}
	}, func(ctx context.Context, h *harness) {
		var ids []video.ID
		for _, prompt := range strings.Fields("a b c d e") {
			ids = append(ids, h.awaitState(ctx, h.create(ctx, submission(prompt)).ID, video.Succeeded).ID)
		}
		h.until("three videos are archived", func() bool { return !h.hasRecord(video.Key(ids[2])) })
		f(ctx, h, ids)
	})
}

// listPrompts follows all pages of a list, and returns the videos' prompts concatenated. It calls visit with each video.
func (h *harness) listPrompts(ctx context.Context, opts video.ListOptions, visit func(video.ID)) (prompts string) {
	for opts.Limit = 2; ; {
		page, err := h.leader().List(ctx, opts)
		if err != nil || page.More && len(page.Videos) != opts.Limit {
			h.t.Fatalf("after %q: %d videos, %v", prompts, len(page.Videos), err)
		}
		for _, v := range page.Videos {
			prompts += v.Request.Prompt
			opts.After = v.ID
			visit(v.ID)
		}
		if !page.More {
			return prompts
		}
	}
}

func TestList_CoversTheArchive(t *testing.T) {
	withArchive(t, func(ctx context.Context, h *harness, _ []video.ID) {
		for opts, want := range map[video.ListOptions]string{
			{}: "edcba", {Tenant: "a", Oldest: true}: "abcde", {Tenant: "b"}: "",
			{Status: video.StatusCompleted}: "edcba", {Status: video.StatusFailed}: "", {Status: video.StatusQueued}: "",
		} {
			if got := h.listPrompts(ctx, opts, func(video.ID) {}); got != want {
				h.t.Errorf("%+v: got %q, want %q", opts, got, want)
			}
		}
	})
}

func TestList_ContinuesAfterADeletedVideo(t *testing.T) {
	withArchive(t, func(ctx context.Context, h *harness, ids []video.ID) {
		deleted := h.listPrompts(ctx, video.ListOptions{Tenant: "a"}, func(id video.ID) {
			if err := h.leader().Delete(ctx, id); err != nil {
				h.t.Error(err)
			}
		})
		if left := h.listPrompts(ctx, video.ListOptions{}, func(video.ID) {}); deleted != "edcba" || left != "" {
			h.t.Errorf("deleted %q, and %q is left; want all five deleted, newest first", deleted, left)
		}
		if keys, err := h.blobs.Keys(ctx, "index/ended-videos/"); err != nil || len(keys) > 0 {
			h.t.Errorf("the index has %v, %v; want no keys", keys, err)
		}
		if _, err := h.leader().List(ctx, video.ListOptions{Tenant: "b", After: ids[0], Limit: 1}); !errors.Is(err, video.ErrNotFound) {
			h.t.Errorf("List after another tenant's video = %v, want ErrNotFound", err)
		}
		if _, _, err := h.leader().Create(ctx, submission("a")); !errors.Is(err, video.ErrKeyTaken) {
			h.t.Errorf("Create with a deleted video's key = %v, want ErrKeyTaken", err)
		}
	})
}

type unavailableIndex struct{ Index }

func (unavailableIndex) List(ctx context.Context, _ video.ListOptions, _ uint64) (video.ArchivePage, error) {
	<-ctx.Done()
	return video.ArchivePage{}, ctx.Err()
}

func TestList_ReportsUnavailableArchive(t *testing.T) {
	withArchive(t, func(ctx context.Context, h *harness, _ []video.ID) {
		h.leader().cfg.Index = unavailableIndex{}
		if page, err := h.leader().List(ctx, video.ListOptions{Limit: 10}); err != nil || len(page.Videos) != 2 || !page.ArchiveUnavailable {
			h.t.Errorf("got %d videos, ArchiveUnavailable = %t, %v; want 2 and true", len(page.Videos), page.ArchiveUnavailable, err)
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
			h.t.Errorf("Video = %v, want ErrNotFound", err)
		}
		if _, _, err := s.Create(ctx, sub); !errors.Is(err, video.ErrKeyTaken) {
			h.t.Errorf("Create with the same key = %v, want ErrKeyTaken", err)
		}
	})
}

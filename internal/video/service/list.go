package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// Index lists the archived videos.
type Index interface {
	// List returns the videos that follow opts.AfterSeq. Unless until is 0, it stops before the video with that Seq.
	List(ctx context.Context, opts video.ListOptions, until uint64) (video.ArchivePage, error)
	// MarkDeleted keeps a deleted video's list position and idempotency key for a day.
	MarkDeleted(ctx context.Context, r *video.Record) error
	// DeletedSeq returns a deleted video's list position, or an error that wraps video.ErrNotFound. tenant may be empty.
	DeletedSeq(ctx context.Context, id video.ID, tenant string) (uint64, error)
}

// List returns a page of the videos in Consul and in the archive. It reads Consul first, so it
// cannot miss a video that moves meanwhile.
func (s *Service) List(ctx context.Context, opts video.ListOptions) (video.Page, error) {
	list := func(m *video.StateMachine) (video.Page, error) { return m.List(opts) }
	page, err := read(ctx, s, list)
	if errors.Is(err, video.ErrNotFound) {
		opts.AfterSeq, err = s.archivedSeq(ctx, opts.After, opts.Tenant)
		if err == nil {
			page, err = read(ctx, s, list)
		}
	}
	if err != nil || s.cfg.Index == nil || opts.Status == video.StatusQueued || opts.Status == video.StatusInProgress {
		return page, err
	}
	archived, err := s.listArchived(ctx, opts, page)
	if err != nil {
		s.cfg.Log.Warn("listing videos without the archive", "error", err)
		page.ArchiveUnavailable = true
		return page, ctx.Err()
	}
	archived.Videos, err = read(ctx, s, func(m *video.StateMachine) ([]video.Record, error) {
		return slices.DeleteFunc(archived.Videos, func(r video.Record) bool { return m.IsDeleted(r.ID) }), nil
	})
	return mergePages(opts, page, archived), err
}

func (s *Service) listArchived(ctx context.Context, opts video.ListOptions, live video.Page) (video.ArchivePage, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	var until uint64
	if live.More {
		until = live.Videos[len(live.Videos)-1].Seq
	}
	opts.AfterSeq = live.AfterSeq
	opts.Limit++ // the extra video shows whether another page follows
	return s.cfg.Index.List(ctx, opts, until)
}

// mergePages merges a page from Consul and a page from the archive into one sorted page of at most opts.Limit videos.
func mergePages(opts video.ListOptions, page video.Page, archived video.ArchivePage) video.Page {
	order := func(a, b uint64) int {
		if opts.Oldest {
			return cmp.Compare(a, b)
		}
		return cmp.Compare(b, a)
	}
	for _, r := range archived.Videos {
		page.Videos = append(page.Videos, video.View{Record: r, Step: r.StepsDone, Steps: r.StepsTotal})
	}
	slices.SortStableFunc(page.Videos, func(a, b video.View) int { return order(a.Seq, b.Seq) })
	page.Videos = slices.CompactFunc(page.Videos, func(a, b video.View) bool { return a.ID == b.ID })
	if archived.Last != "" {
		// The archive was searched only up to LastSeq. Later videos are dropped, because archived ones may belong before them.
		page.Videos = slices.DeleteFunc(page.Videos, func(v video.View) bool { return order(v.Seq, archived.LastSeq) > 0 })
		page.More = true
		page.Last = archived.Last
	}
	if len(page.Videos) > opts.Limit {
		page.Videos = page.Videos[:opts.Limit]
		page.More = true
		page.Last = ""
	}
	page.Indexing = archived.Indexing
	return page
}

// archivedSeq returns the list position of a video that is archived, or was deleted from the archive.
func (s *Service) archivedSeq(ctx context.Context, id video.ID, tenant string) (uint64, error) {
	r, err := s.findArchived(ctx, id)
	if errors.Is(err, video.ErrNotFound) || err == nil && tenant != "" && r.Tenant != tenant {
		return s.deletedSeq(ctx, id, tenant)
	}
	return r.Seq, err
}

func (s *Service) markDeleted(ctx context.Context, r *video.Record) error {
	if s.cfg.Index == nil {
		return nil
	}
	return s.cfg.Index.MarkDeleted(ctx, r)
}

func (s *Service) deletedSeq(ctx context.Context, id video.ID, tenant string) (uint64, error) {
	if s.cfg.Index == nil {
		return 0, fmt.Errorf("look up video %s: %w", id, video.ErrNotFound)
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	seq, err := s.cfg.Index.DeletedSeq(ctx, id, tenant)
	if err != nil && !errors.Is(err, video.ErrNotFound) {
		err = fmt.Errorf("%w: %w", err, gang.ErrNotNow)
	}
	return seq, err
}

// checkNotDeleted returns video.ErrKeyTaken if the ID belongs to a video that was recently deleted from the archive.
func (s *Service) checkNotDeleted(ctx context.Context, id video.ID) error {
	known, err := read(ctx, s, func(m *video.StateMachine) (bool, error) { return m.Has(id), nil })
	if known || err != nil {
		return err
	}
	switch _, err := s.deletedSeq(ctx, id, ""); {
	case errors.Is(err, video.ErrNotFound):
		return nil
	case err != nil:
		return fmt.Errorf("look up the idempotency key: %w", err)
	}
	return fmt.Errorf("create video: %w by a deleted video: use a new key", video.ErrKeyTaken)
}

package archive

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/ranklog"
	"github.com/gangd/gangd/internal/video"
)

// Videos is the archive of a cluster's videos.
type Videos struct {
	Store *blob.Store

	indexed indexState
}

func (v *Videos) collection() collection { return collection{v.Store, "ended-videos"} }

// Keep stores a video that has ended in the archive, and returns once it is durable. It is idempotent.
func (v *Videos) Keep(ctx context.Context, r video.Record) error {
	conflict, err := v.collection().put(ctx, string(r.ID), r.Ended, r)
	if err == nil && conflict {
		err = v.indexStored(ctx, string(r.ID))
	} else if err == nil {
		err = v.Store.Mark(ctx, v.videoKeys(&r)...)
	}
	if err != nil {
		return fmt.Errorf("archive video %s: %w", r.ID, err)
	}
	return nil
}

// Find returns an archived video. The error wraps video.ErrNotFound if there is none.
func (v *Videos) Find(ctx context.Context, id video.ID) (r video.Record, err error) {
	err = v.collection().read(ctx, string(id), &r)
	if errors.Is(err, blob.ErrNotFound) {
		return r, fmt.Errorf("look up video %s: %w", id, video.ErrNotFound)
	}
	if err != nil {
		return r, fmt.Errorf("look up video %s in the archive: %w", id, err)
	}
	return r, nil
}

// Remove deletes a video from the archive, with its files and logs.
func (v *Videos) Remove(ctx context.Context, r *video.Record) error {
	for _, gangID := range r.ID.GangIDs() {
		if err := ranklog.Remove(ctx, v.Store, gangID, r.Accepted, r.Ended); err != nil {
			return err
		}
	}
	return v.remove(ctx, r.ID, v.collection().hourKey(string(r.ID), r.Ended))
}

// Expire removes videos that ended before a time, with their files, and reports whether there may be more.
func (v *Videos) Expire(ctx context.Context, before time.Time) (more bool, err error) {
	return v.collection().expire(ctx, v.collection().hourFolder(), before, func(string) bool { return false }, func(ctx context.Context, name, hourKey string) error {
		id, err := video.ParseID(name)
		if err != nil {
			return v.Store.Remove(ctx, hourKey) // the key belongs to no video
		}
		if time.Since(before) < day { // record the deletion, because the video's idempotency key must stay in effect for a day
			if r, err := v.Find(ctx, id); err == nil && time.Since(time.UnixMilli(r.Ended)) < day {
				if err := v.MarkDeleted(ctx, &r); err != nil {
					return err
				}
			}
		}
		return v.remove(ctx, id, hourKey)
	})
}

// remove deletes a video's record, files and index entries. It deletes the hour key last, so that an interrupted
// removal is repeated.
func (v *Videos) remove(ctx context.Context, id video.ID, hourKey string) error {
	files, err := v.storedKeys(ctx, string(id))
	if err != nil {
		return err
	}
	prefixes := []string{video.InputPrefix(id)}
	for _, gangID := range id.GangIDs() {
		prefixes = append(prefixes, gang.ResultPrefix(gangID))
		files = append(files, "gangs/"+string(gangID)+".json")
	}
	for _, prefix := range prefixes {
		found, err := v.Store.Keys(ctx, prefix)
		if err != nil {
			return err
		}
		files = append(files, found...)
	}
	keys := append(files, video.ManifestKey(id), v.collection().recordKey(string(id)), hourKey)
	return v.Store.Remove(ctx, keys...)
}

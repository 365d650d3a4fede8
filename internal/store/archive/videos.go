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

func (v *Videos) shelf() shelf { return shelf{v.Store, "ended-videos"} }

// Keep writes a video that has ended, and returns once that is durable. It may be called again.
func (v *Videos) Keep(ctx context.Context, r video.Record) error {
	conflict, err := v.shelf().keep(ctx, string(r.ID), r.Ended, r)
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

// Find reads a video; the error wraps video.ErrNotFound where there is none.
func (v *Videos) Find(ctx context.Context, id video.ID) (r video.Record, err error) {
	err = v.shelf().read(ctx, string(id), &r)
	if errors.Is(err, blob.ErrNotFound) {
		return r, fmt.Errorf("look up video %s: %w", id, video.ErrNotFound)
	}
	if err != nil {
		return r, fmt.Errorf("look up video %s in the archive: %w", id, err)
	}
	return r, nil
}

// Remove takes a video from the archive with all that was stored for it.
func (v *Videos) Remove(ctx context.Context, r *video.Record) error {
	if err := ranklog.Remove(ctx, v.Store, r.ID.GangID(), r.Accepted, r.Ended); err != nil {
		return err
	}
	return v.remove(ctx, r.ID, v.shelf().hour(string(r.ID), r.Ended))
}

// Expire removes videos that ended before a time, with their files, and says whether there may be
// more.
func (v *Videos) Expire(ctx context.Context, before time.Time) (more bool, err error) {
	return v.shelf().expire(ctx, v.shelf().hourFolder(), before, func(string) bool { return false }, func(ctx context.Context, name, hour string) error {
		id, err := video.ParseID(name)
		if err != nil {
			return v.Store.Remove(ctx, hour) // it is nobody's
		}
		if time.Since(before) < day { // its idempotency key must outlast it
			if r, err := v.Find(ctx, id); err == nil && time.Since(time.UnixMilli(r.Ended)) < day {
				if err := v.MarkDeleted(ctx, &r); err != nil {
					return err
				}
			}
		}
		return v.remove(ctx, id, hour)
	})
}

// remove takes the key of the hour last: a removal that is cut short is found again.
func (v *Videos) remove(ctx context.Context, id video.ID, hour string) error {
	files, err := v.storedKeys(ctx, string(id))
	if err != nil {
		return err
	}
	for _, prefix := range []string{gang.ResultPrefix(id.GangID()), video.InputPrefix(id)} {
		found, err := v.Store.Keys(ctx, prefix)
		if err != nil {
			return err
		}
		files = append(files, found...)
	}
	keys := append(files, "gangs/"+string(id.GangID())+".json", video.ManifestKey(id), v.shelf().record(string(id)), hour)
	return v.Store.Remove(ctx, keys...)
}

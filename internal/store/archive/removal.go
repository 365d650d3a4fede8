package archive

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/blob"
)

// Remove deletes the record of a gang or an array's header. It does not delete the keys that Entries returns.
func (a *Archive) Remove(ctx context.Context, id gang.ID) error {
	return a.Store.Remove(ctx, a.collection().recordKey(string(id)))
}

// Entries returns the index and hour keys of an archived gang.
func (a *Archive) Entries(g *ganginfo.Status) []string {
	c := a.collection()
	hourKey := c.hourKey(string(g.ID), g.Times.Ended)
	keys := append(a.IndexKeys(g), hourKey, c.keptHourKey(hourKey))
	if isFirstElement(g) {
		keys = append(keys, c.hourKey(string(g.Array.ID), g.Times.Ended))
	}
	return keys
}

// Verdict is the outcome of Expiry.Decide for one gang.
type Verdict int

const (
	// Removed means that the gang's hour key is no longer needed.
	Removed Verdict = iota
	// Kept means that the gang stays in the archive, and that only ExpireKept visits it again.
	Kept
)

// Expiry selects the archived gangs that ended before a time, and decides what happens to each.
type Expiry struct {
	Before time.Time
	// Skip holds the gangs not to visit.
	Skip map[gang.ID]bool
	// Decide is called concurrently. g is nil if the ID has no readable gang, for example if it is an array's header.
	Decide func(ctx context.Context, id gang.ID, g *ganginfo.Status) (Verdict, error)
}

// Expire visits the oldest gangs that have no Kept verdict, and reports whether there may be more. It visits the
// gangs of an hour once that whole hour is before e.Before.
func (a *Archive) Expire(ctx context.Context, e Expiry) (more bool, err error) {
	return a.expire(ctx, a.collection().hourFolder(), e)
}

// ExpireKept is like Expire, for the gangs with an earlier Kept verdict. Decide must return Removed.
func (a *Archive) ExpireKept(ctx context.Context, e Expiry) (more bool, err error) {
	return a.expire(ctx, a.collection().keptFolder(), e)
}

// expire visits the expired gangs in a folder of hour keys. It removes each hour key last, so that an interrupted
// visit is repeated.
func (a *Archive) expire(ctx context.Context, folder string, e Expiry) (more bool, err error) {
	skip := func(name string) bool { return e.Skip[gang.ID(name)] }
	return a.collection().expire(ctx, folder, e.Before, skip, func(ctx context.Context, name, hourKey string) error {
		id, err := gang.ParseID(name)
		if err != nil {
			return a.Store.Remove(ctx, hourKey) // the key belongs to no gang
		}
		g, err := a.readGang(ctx, name)
		if err != nil {
			return err
		}
		verdict, err := e.Decide(ctx, id, g)
		if err != nil {
			return err
		}
		if verdict == Kept {
			if err := a.Store.Mark(ctx, a.collection().keptHourKey(hourKey)); err != nil {
				return err
			}
		}
		return a.Store.Remove(ctx, hourKey)
	})
}

// RemoveHeader deletes the header of an array, unless one of its elements is still in the archive or is listed in
// elsewhere. If the record with that ID is corrupt, it deletes the record.
func (a *Archive) RemoveHeader(ctx context.Context, id gang.ID, elsewhere map[gang.ID]bool) error {
	var header ganginfo.Status
	err := a.collection().read(ctx, string(id), &header)
	switch {
	case errors.Is(err, blob.ErrNotFound):
		return nil
	case errors.Is(err, blob.ErrDamaged), err == nil && header.Spec == nil:
		return a.Remove(ctx, id)
	case err != nil:
		return err
	}
	// Elements are usually deleted in order, so the last one is the most likely to exist.
	for _, index := range slices.Backward(header.Spec.Indexes()) {
		element := id.Element(index)
		if elsewhere[element] {
			return nil
		}
		_, err := a.Store.Stat(ctx, a.collection().recordKey(string(element)))
		if !errors.Is(err, blob.ErrNotFound) {
			return err
		}
	}
	return a.Remove(ctx, id)
}

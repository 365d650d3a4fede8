package archive

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// Remove deletes the record of a gang or an array's header. Its Entries remain.
func (a *Archive) Remove(ctx context.Context, id gang.ID) error {
	return a.Store.Remove(ctx, a.shelf().record(string(id)))
}

// Entries returns the keys that list an archived gang.
func (a *Archive) Entries(g *gang.Status) []string {
	s := a.shelf()
	hour := s.hour(string(g.ID), g.Times.Ended)
	return append(a.IndexKeys(g), hour, s.keptHour(hour))
}

// Verdict says what an expiry has done with a gang.
type Verdict int

const (
	// Removed means that the gang no longer has to be listed by its end.
	Removed Verdict = iota
	// Kept means that only ExpireKept visits it from now on.
	Kept
)

// Expiry selects archived gangs by their end, and decides on each.
type Expiry struct {
	Before time.Time
	// Stays holds the gangs to skip.
	Stays map[gang.ID]bool
	// Decide is called concurrently. g is nil if the ID has no readable gang, as with an array's header.
	Decide func(ctx context.Context, id gang.ID, g *gang.Status) (Verdict, error)
}

// Expire visits the oldest gangs that have not been Kept, and reports whether there may be more.
// It visits the gangs of an hour once all of that hour is before e.Before.
func (a *Archive) Expire(ctx context.Context, e Expiry) (more bool, err error) {
	return a.expire(ctx, a.shelf().hourFolder(), e)
}

// ExpireKept is Expire for the other gangs, whose verdict must be Removed.
func (a *Archive) ExpireKept(ctx context.Context, e Expiry) (more bool, err error) {
	return a.expire(ctx, a.shelf().keptFolder(), e)
}

// expire removes the key of the hour last, so that an interrupted visit is repeated.
func (a *Archive) expire(ctx context.Context, folder string, e Expiry) (more bool, err error) {
	stays := func(name string) bool { return e.Stays[gang.ID(name)] }
	return a.shelf().expire(ctx, folder, e.Before, stays, func(ctx context.Context, name, hour string) error {
		id, err := gang.ParseID(name)
		if err != nil {
			return a.Store.Remove(ctx, hour) // it is nobody's
		}
		g, err := a.stored(ctx, name)
		if err != nil {
			return err
		}
		verdict, err := e.Decide(ctx, id, g)
		if err != nil {
			return err
		}
		if verdict == Kept {
			if err := a.Store.Mark(ctx, a.shelf().keptHour(hour)); err != nil {
				return err
			}
		}
		return a.Store.Remove(ctx, hour)
	})
}

// RemoveHeader deletes the header of an array once it has no elements, in the archive or among
// those that exist elsewhere. If id is that of a corrupt record, it deletes that.
func (a *Archive) RemoveHeader(ctx context.Context, id gang.ID, elsewhere map[gang.ID]bool) error {
	var header gang.Status
	err := a.shelf().read(ctx, string(id), &header)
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
		_, err := a.Store.Stat(ctx, a.shelf().record(string(element)))
		if !errors.Is(err, blob.ErrNotFound) {
			return err
		}
	}
	return a.Remove(ctx, id)
}

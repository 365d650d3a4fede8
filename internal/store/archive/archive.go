package archive

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/video"
)

// Archive is that of a cluster's gangs.
type Archive struct {
	Store *blob.Store
	// Results says whether the results of a gang are removed with it.
	Results bool

	indexed indexState
}

func (a *Archive) shelf() shelf { return shelf{a.Store, "ended"} }

// Keep writes a gang that has ended, and returns once that is durable. It may be called again.
func (a *Archive) Keep(ctx context.Context, g gang.Status) error {
	conflict, err := a.shelf().keep(ctx, string(g.ID), g.Times.Ended, g)
	if err == nil && leadsArray(&g) {
		header := gang.Status{Record: gang.Record{ID: g.ID, Tenant: g.Tenant, Array: g.Array}, Spec: &gang.Spec{Array: g.Spec.Array}}
		_, err = a.shelf().keep(ctx, string(g.Array.ID), g.Times.Ended, header)
	}
	if err == nil && conflict {
		err = a.indexStored(ctx, string(g.ID))
	} else if err == nil {
		err = a.index(ctx, &g)
	}
	if err != nil {
		return fmt.Errorf("archive gang %s: %w", g.ID, err)
	}
	return nil
}

// Find reads a gang, or an array's header, which has its tenant, its indexes and the ID of its
// first element; the error wraps gang.ErrNotFound where there is none.
func (a *Archive) Find(ctx context.Context, id gang.ID) (g gang.Status, err error) {
	err = a.shelf().read(ctx, string(id), &g)
	if errors.Is(err, blob.ErrNotFound) {
		return g, fmt.Errorf("look up gang %s: %w", id, gang.ErrNotFound)
	}
	if err != nil {
		return g, fmt.Errorf("look up gang %s in the archive: %w", id, err)
	}
	return g, nil
}

// Redact removes a gang's parameters, inputs and messages, if it is archived.
func (a *Archive) Redact(ctx context.Context, id gang.ID) error {
	g, err := a.Find(ctx, id)
	if errors.Is(err, gang.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	g.Spec = g.Spec.WithoutParams()
	g.RedactMessages()
	if err := a.Store.Replace(ctx, a.shelf().record(string(id)), gang.Encode(g), "application/json"); err != nil {
		return err
	}
	return a.Keep(ctx, g) // restores its other keys if the gang expired meanwhile
}

// Expire removes gangs that ended before a time, the oldest first, and says whether
// there may be more. Those stay that Consul has too, as lives reports.
//
// What it removes is the gang's own: objects below its ID, which no other gang ever has. So
// it does not matter what others store meanwhile, nor how late a removal takes effect. Only
// Consul itself can bring a gang back, where it is restored from a snapshot, and it then
// ends the term of the caller.
func (a *Archive) Expire(ctx context.Context, before time.Time, lives func(gang.ID) bool) (more bool, err error) {
	stays := func(name string) bool {
		id, err := gang.ParseID(name)
		return err == nil && lives(id)
	}
	return a.shelf().expire(ctx, before, stays, func(ctx context.Context, name, hour string) error {
		id, err := gang.ParseID(name)
		if err != nil {
			return a.Store.Remove(ctx, hour) // it is nobody's
		}
		return a.remove(ctx, id, hour)
	})
}

// remove takes the key of the hour last: a removal that is cut short is found again.
func (a *Archive) remove(ctx context.Context, id gang.ID, hour string) error {
	g, err := a.stored(ctx, string(id))
	if err != nil {
		return err
	}
	keys := []string{a.shelf().record(string(id)), hour}
	if g != nil {
		keys = append(a.gangKeys(g), keys...)
	}
	// What was made for a video goes when that does.
	if _, is := video.OfGang(id); a.Results && !is {
		// Partial output can have more objects than Keys lists.
		err := a.Store.Walk(ctx, gang.ResultPrefix(id), func(o blob.Object) error { return a.Store.Remove(ctx, o.Key) })
		if err != nil {
			return err
		}
		if g != nil && g.Final != nil {
			if err := checkpoint.DropFinal(ctx, a.Store, id, g.Final.Until); err != nil {
				return err
			}
		}
		keys = append([]string{"gangs/" + string(id) + ".json"}, keys...)
	}
	return a.Store.Remove(ctx, keys...)
}

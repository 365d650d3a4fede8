package archive

import (
	"context"
	"errors"
	"fmt"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// Archive is that of a cluster's gangs.
type Archive struct {
	Store *blob.Store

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

package archive

import (
	"context"
	"errors"
	"fmt"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/blob"
)

// Archive holds a cluster's finished gangs in the blob store. Index entries are written after the record that they list.
type Archive struct {
	Store *blob.Store

	indexed indexState
}

func (a *Archive) collection() collection { return collection{a.Store, "ended"} }

// Keep stores a gang that has ended in the archive, and returns once it is durable. It is idempotent.
func (a *Archive) Keep(ctx context.Context, g ganginfo.Status) error {
	conflict, err := a.collection().put(ctx, string(g.ID), g.Times.Ended, g)
	if err == nil && isFirstElement(&g) {
		header := ganginfo.Status{Record: gang.Record{ID: g.ID, Tenant: g.Tenant, Array: g.Array}, Spec: &gang.Spec{Array: g.Spec.Array}}
		_, err = a.collection().put(ctx, string(g.Array.ID), g.Times.Ended, header)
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

// Find returns an archived gang, or an array's header, which holds the array's tenant, its indexes and the ID of its
// first element. The error wraps gang.ErrNotFound if there is neither.
func (a *Archive) Find(ctx context.Context, id gang.ID) (g ganginfo.Status, err error) {
	err = a.collection().read(ctx, string(id), &g)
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
	if err := a.Store.Replace(ctx, a.collection().recordKey(string(id)), gang.Encode(g), "application/json"); err != nil {
		return err
	}
	return a.Keep(ctx, g) // if the gang expired meanwhile, this restores its hour key and index entries
}

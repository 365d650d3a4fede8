package archive

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// submissions returns the journal that maps idempotency keys to gang IDs.
func (a *Archive) submissions() journal { return journal{a.Store, "index/keys/"} }

// Indexer returns the indexer of the gangs for a new term.
func (a *Archive) Indexer() *Indexer {
	return &Indexer{collection: a.collection(), progressKey: a.collection().progressKey(), journal: new(a.submissions()), index: a.indexStored}
}

// Backfill returns an Indexer that calls visit for every ID that is in the archive at its first step. Its progress is
// stored under name, so a later term resumes it.
func (a *Archive) Backfill(name string, visit func(context.Context, gang.ID) error) *Indexer {
	index := func(ctx context.Context, id string) error {
		if _, err := gang.ParseID(id); err != nil {
			return nil
		}
		return visit(ctx, gang.ID(id))
	}
	return &Indexer{collection: a.collection(), progressKey: a.collection().indexFolder() + name + ".json", index: index}
}

func (a *Archive) indexStored(ctx context.Context, id string) error {
	g, err := a.readGang(ctx, id)
	if g == nil {
		return err
	}
	return a.index(ctx, g)
}

// readGang returns the archived gang with the given ID, or nil if it is missing or corrupt.
func (a *Archive) readGang(ctx context.Context, id string) (*ganginfo.Status, error) {
	if _, err := gang.ParseID(id); err != nil {
		return nil, nil
	}
	g := new(ganginfo.Status)
	switch err := a.collection().read(ctx, id, g); {
	case isUnreadable(err), err == nil && string(g.ID) != id: // a record with another ID is an array's header
		return nil, nil
	case err != nil:
		return nil, err
	}
	return g, nil
}

// index writes the index entries of an archived gang. Only the first element of an array is recorded under the idempotency key.
func (a *Archive) index(ctx context.Context, g *ganginfo.Status) error {
	keys := a.IndexKeys(g)
	ended := time.UnixMilli(g.Times.Ended)
	if j := a.submissions(); g.Spec != nil && g.Spec.Submission != nil && j.retains(ended, time.Now()) && (g.Array == nil || isFirstElement(g)) {
		keys = append(keys, j.key(ended, g.Spec.Submission.Key, string(g.ID)))
	}
	return a.Store.Mark(ctx, keys...)
}

func isFirstElement(g *ganginfo.Status) bool {
	return g.Array != nil && g.Spec != nil && slices.Index(g.Spec.Indexes(), g.Array.Index) == 0
}

// Submitted returns the archived gangs that have the given gang.Submission.Key, and ended today or yesterday. For an
// array it returns only the first element. The gangs' records may have expired.
func (a *Archive) Submitted(ctx context.Context, key string) (ids []gang.ID, _ error) {
	values, err := a.submissions().find(ctx, time.Now(), key)
	if err != nil {
		return nil, fmt.Errorf("look up an idempotency key: %w", err)
	}
	for _, value := range values {
		if id, err := gang.ParseID(value); err == nil {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

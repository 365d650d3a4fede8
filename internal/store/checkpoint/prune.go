package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// Prune deletes a gang's checkpoints that are older than newest and not in keep, and the content that only they refer
// to. That includes uncommitted checkpoints, except for final parts. It must not run during a Commit.
func Prune(ctx context.Context, store *blob.Store, newest Point, keep ...Point) error {
	obsolete := func(l listing, p Point) bool {
		return comparePoints(p, newest) < 0 && !slices.Contains(keep, p) && !l.isUncommittedFinal(p)
	}
	return remove(ctx, store, newest.Gang, obsolete, func(remaining listing) error {
		return prunePool(ctx, store, newest, remaining)
	})
}

// Drop deletes all checkpoints of a gang.
func Drop(ctx context.Context, store *blob.Store, id gang.ID) error {
	return remove(ctx, store, id, func(listing, Point) bool { return true }, func(listing) error {
		pool, err := OpenPool(ctx, store, Point{Gang: id})
		if err != nil {
			return err
		}
		return pool.removeAll(ctx)
	})
}

// listing holds the keys of a gang's checkpoints, except for its pool, which may be far larger.
type listing struct {
	committed []Point
	shards    map[Point][]string
	hasPool   bool
}

var errPoolReached = errors.New("reached the pool")

func list(ctx context.Context, store *blob.Store, id gang.ID) (listing, error) {
	l := listing{shards: make(map[Point][]string)}
	err := store.Walk(ctx, gangPrefix(id), func(o blob.Object) error {
		switch p, ok := pointOf(id, o.Key); {
		case strings.HasPrefix(o.Key, poolPrefix(id)): // the pool's keys sort last, so the walk can stop here
			return errPoolReached
		case ok && o.Key == p.Key():
			l.committed = append(l.committed, p)
		case ok:
			l.shards[p] = append(l.shards[p], o.Key)
		}
		return nil
	})
	l.hasPool = errors.Is(err, errPoolReached)
	if l.hasPool {
		return l, nil
	}
	return l, err
}

// remove deletes the checkpoints for which match returns true. It deletes manifests first, so that a partly deleted
// checkpoint is never visible. If the gang has a pool, it then calls cleanPool with the remaining checkpoints.
func remove(ctx context.Context, store *blob.Store, id gang.ID, match func(listing, Point) bool, cleanPool func(listing) error) error {
	l, err := list(ctx, store, id)
	remaining := listing{shards: make(map[Point][]string)}
	var keys []string
	for _, p := range l.committed {
		if match(l, p) {
			keys = append(keys, p.Key())
		} else {
			remaining.committed = append(remaining.committed, p)
		}
	}
	for p, shards := range l.shards {
		if match(l, p) {
			keys = append(keys, shards...)
		} else {
			remaining.shards[p] = shards
		}
	}
	if err == nil {
		err = store.Remove(ctx, keys...)
	}
	if err == nil && l.hasPool {
		err = cleanPool(remaining)
	}
	err = errors.Join(err, store.Tidy(ctx, gangPrefix(id)))
	if err != nil {
		return fmt.Errorf("remove checkpoints of gang %s: %w", id, err)
	}
	return nil
}

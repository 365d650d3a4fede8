package archive

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/store/blob"
)

const (
	// Listings of the index grow from minBatch to maxBatch keys.
	minBatch, maxBatch = 1024, 8192
	// maxReads is the maximum number of records that one query reads.
	maxReads = 2000
)

// query is one bounded pass over the index.
type query[Row any] struct {
	collection collection
	scopes     []string
	// after and until are exclusive bounds on Seq in the query's order. 0 means unbounded.
	after, until uint64
	oldestFirst  bool
	// limit is the maximum number of rows, and budget the maximum number of entries examined.
	limit, budget int
	// groupArrays combines the entries of an array into one row.
	groupArrays bool
	// accepts filters index entries. It may have false positives.
	accepts func(*entry) bool
	// row reads the record of the first entry, and reports whether it matches. Its error wraps
	// blob.ErrNotFound if there is no record.
	row func(ctx context.Context, entries []entry) (Row, bool, error)
}

// run returns the matching rows. Unless it reached the end, last is the last entry that it examined.
func (q query[Row]) run(ctx context.Context) (rows []Row, last *entry, _ error) {
	entries := &iterator{store: q.collection.store, scopes: q.scopes, reverse: q.oldestFirst, more: true, batch: minBatch}
	if q.after != 0 {
		entries.from = position(q.after)
		if !q.oldestFirst {
			entries.from += "z" // sorts after all keys with this Seq
		}
	}
	for reads := 0; len(rows) < q.limit && reads < maxReads && entries.taken < q.budget; {
		groups, end, err := q.candidates(ctx, entries, min(q.limit-len(rows), maxReads-reads))
		if err != nil {
			return nil, nil, err
		}
		found, err := q.read(ctx, groups)
		rows = append(rows, found...)
		reads += len(groups)
		if end || err != nil {
			return rows, nil, err
		}
	}
	return rows, &entries.last, nil
}

// candidates returns the entries of up to n rows. It never stops within a grouped array.
func (q query[Row]) candidates(ctx context.Context, entries *iterator, n int) (groups [][]entry, end bool, _ error) {
	for {
		e, err := entries.peek(ctx)
		if e == nil || q.until != 0 && (e.seq == q.until || e.seq > q.until == q.oldestFirst) {
			return groups, true, err
		}
		grouped := q.groupArrays && e.array != ""
		if !(grouped && e.array == entries.last.array) && (len(groups) == n || entries.taken >= q.budget) {
			return groups, false, nil
		}
		entries.take()
		switch lastGroup := len(groups) - 1; {
		case !q.accepts(e):
		case grouped && lastGroup >= 0 && groups[lastGroup][0].array == e.array:
			groups[lastGroup] = append(groups[lastGroup], *e)
		default:
			groups = append(groups, []entry{*e})
		}
	}
}

func (q query[Row]) read(ctx context.Context, groups [][]entry) ([]Row, error) {
	rows := make([]Row, len(groups))
	matches := make([]bool, len(groups))
	err := inParallel(ctx, len(groups), func(ctx context.Context, i int) (err error) {
		for entries := groups[i]; len(entries) > 0; entries = entries[1:] {
			rows[i], matches[i], err = q.row(ctx, entries)
			switch {
			case errors.Is(err, blob.ErrNotFound):
				q.removeOrphan(ctx, entries[0])
			case !errors.Is(err, blob.ErrDamaged): // one corrupt record must not hide the others
				return err
			}
		}
		return nil
	})
	matching := rows[:0]
	for i := range rows {
		if matches[i] {
			matching = append(matching, rows[i])
		}
	}
	return matching, err
}

// removeOrphan removes an entry without a record. Expiry leaves such an entry if the record is corrupt, or is being
// indexed. Entries are written after their records, so an orphan cannot belong to a record that is still being
// archived.
func (q query[Row]) removeOrphan(ctx context.Context, e entry) {
	for _, scope := range q.scopes {
		_ = q.collection.store.Remove(ctx, scope+e.key()) // the next query tries again
	}
}

// inParallel calls do concurrently for each i from 0 to n-1, and stops when a call fails.
func inParallel(ctx context.Context, n int, do func(ctx context.Context, i int) error) error {
	group, ctx := errgroup.WithContext(ctx)
	workers := min(n, scanReaders)
	for first := range workers {
		group.Go(func() (err error) {
			for i := first; i < n && err == nil; i += workers {
				err = errors.Join(do(ctx, i), ctx.Err())
			}
			return err
		})
	}
	return group.Wait()
}

// iterator merges the entries of several scopes in key order.
type iterator struct {
	store   *blob.Store
	scopes  []string
	reverse bool

	// from is the last key that was listed. more reports whether other keys may follow it.
	from    string
	more    bool
	batch   int
	pending []entry

	last  entry
	taken int
}

// peek returns the next entry without consuming it, or nil at the end.
func (it *iterator) peek(ctx context.Context) (*entry, error) {
	for len(it.pending) == 0 {
		if !it.more {
			return nil, nil
		}
		if err := it.fill(ctx); err != nil {
			return nil, err
		}
	}
	return &it.pending[0], nil
}

func (it *iterator) take() {
	it.last = it.pending[0]
	it.pending = it.pending[1:]
	it.taken++
}

func (it *iterator) fill(ctx context.Context) error {
	lists := make([][]string, len(it.scopes))
	err := inParallel(ctx, len(lists), func(ctx context.Context, i int) (err error) {
		lists[i], err = it.store.Range(ctx, blob.Range{Folder: it.scopes[i], From: it.from, Reverse: it.reverse, Limit: it.batch})
		return err
	})
	if err != nil {
		return err
	}
	keys := slices.Concat(lists...)
	slices.Sort(keys)
	if it.reverse {
		slices.Reverse(keys)
	}
	it.more = len(keys) >= it.batch
	if it.more {
		keys = keys[:it.batch]
		it.from = keys[len(keys)-1]
	}
	it.batch = min(2*it.batch, maxBatch)
	it.pending = make([]entry, 0, len(keys))
	for _, key := range keys {
		if e, ok := parseEntry(key); ok {
			it.pending = append(it.pending, e)
		}
	}
	return nil
}

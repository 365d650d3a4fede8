package consul

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/retry"
)

const (
	// mirrorPause is the least time between two looks at the log: what is written
	// meanwhile is read at one go. A new leader reads the rest in Take.
	mirrorPause = 500 * time.Millisecond
	// Of rereadShare records one is read by itself at most; where more have changed,
	// all are read anew.
	rereadShare = 4
	// rereadAlways may be, however few there are.
	rereadAlways = 1000
)

// Mirror is a copy of the records below some prefixes, for an agent that does
// not lead. The log says which keys each transaction changed, so that keeping up
// costs what is written, and memory is bounded by what there is. What was written
// past the log, by hand, is not seen until epoch is raised.
type Mirror struct {
	store    *Store
	read     func(key string, value []byte) any
	prefixes []string

	// mu is held while the copy is brought up to date.
	mu      sync.Mutex
	records map[string]KV
	at      position
}

// position is up to where a mirror has the records. The zero value stands for
// nowhere: all are to be read.
type position struct {
	epoch string
	logHead
}

// NewMirror makes a mirror of what lies below the prefixes. It reads nothing yet. Of each
// record it keeps what read makes of it, as soon as it has it; where that is nil, or read is,
// it keeps the bytes.
func NewMirror(s *Store, read func(key string, value []byte) any, prefixes ...string) *Mirror {
	return &Mirror{store: s, read: read, prefixes: prefixes}
}

func (m *Mirror) hold(records map[string]KV, key string, value []byte) {
	if m.read != nil {
		if out := m.read(key, value); out != nil {
			records[key] = KV{Key: key, Read: out}
			return
		}
	}
	records[key] = KV{Key: key, Value: value}
}

// Fill reads all records, and tries again until it has them or ctx ends.
func (m *Mirror) Fill(ctx context.Context) error {
	for again := m.store.backoff("failed to read records"); ; {
		err := m.catchUp(ctx)
		if err == nil || ctx.Err() != nil {
			return ctx.Err()
		}
		_ = again.failed(ctx, err) // only ends early
	}
}

// Follow keeps the copy up to date until ctx ends.
func (m *Mirror) Follow(ctx context.Context) {
	again := m.store.backoff("failed to watch records")
	defer m.store.mirrorFails.Store(false)
	var index uint64
	for ctx.Err() == nil {
		err := m.catchUp(ctx)
		m.store.mirrorFails.Store(err != nil)
		if err == nil {
			opts := &api.QueryOptions{WaitIndex: index, WaitTime: watchTime}
			var meta *api.QueryMeta
			_, meta, err = m.store.get(ctx, headKey, opts)
			if err == nil {
				index = nextIndex(index, meta.LastIndex)
				again.worked()
				_ = retry.Sleep(ctx, mirrorPause) // only ends early
				continue
			}
		}
		index = 0
		_ = again.failed(ctx, err) // only ends early
	}
}

// MirrorFails reports whether a Mirror that follows the records cannot catch up.
func (s *Store) MirrorFails() bool { return s.mirrorFails.Load() }

// Take returns all records as they are now, by key, and forgets them. The caller has
// the lock, so that nobody writes: only what the copy lacks is read.
func (m *Mirror) Take(ctx context.Context) ([]KV, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.advance(ctx); err != nil {
		return nil, err
	}
	all := make([]KV, 0, len(m.records))
	for _, kv := range m.records {
		all = append(all, kv)
	}
	m.records = nil
	m.at = position{}
	slices.SortFunc(all, func(a, b KV) int { return strings.Compare(a.Key, b.Key) })
	return all, nil
}

// catchUp is not cut short when ctx ends: who takes the copy then wants what is
// under way.
func (m *Mirror) catchUp(ctx context.Context) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if ctx.Err() != nil {
		return ctx.Err() // it may have been taken already
	}
	return m.advance(context.WithoutCancel(ctx))
}

// errGap says that the log does not tell all that has changed.
var errGap = errors.New("the change log was truncated")

// advance reads what has changed since the last time, or all where that cannot
// be known.
func (m *Mirror) advance(ctx context.Context) error {
	now, err := m.position(ctx)
	if err != nil || now == m.at {
		return err
	}
	keys, err := m.changed(ctx, now)
	if err == nil && len(keys) > max(rereadAlways, len(m.records)/rereadShare) {
		err = errGap
	}
	if errors.Is(err, errGap) {
		return m.reload(ctx, now)
	}
	if err != nil {
		return err
	}
	for some := range slices.Chunk(keys, maxOps) {
		found, err := m.store.readSome(ctx, some)
		if err != nil {
			return err
		}
		for key, value := range found {
			if value == nil {
				delete(m.records, key)
			} else {
				m.hold(m.records, key, value)
			}
		}
	}
	m.at = now
	return nil
}

// position reads how far the log is.
func (m *Mirror) position(ctx context.Context) (position, error) {
	found, err := m.store.readSome(ctx, []string{epochKey, headKey})
	if err != nil {
		return position{}, err
	}
	now := position{epoch: string(found[epochKey])}
	if head := found[headKey]; head != nil {
		if err := json.Unmarshal(head, &now.logHead); err != nil {
			return position{}, fmt.Errorf("read %s: %w", m.store.prefix+headKey, err)
		}
	}
	return now, nil
}

// changed lists the keys that the transactions since m.at changed. The log is one
// with what the mirror has seen only if it still has that transaction as it was:
// after a restore the same numbers stand for others.
func (m *Mirror) changed(ctx context.Context, now position) ([]string, error) {
	if m.records == nil || now.epoch != m.at.epoch || now.N < m.at.N || now.N-m.at.N >= logSlots || m.at.N == 0 {
		return nil, errGap
	}
	entries, err := m.store.readLog(ctx, m.at.N, now.N)
	if err != nil {
		return nil, err
	}
	if entries[0].logHead != m.at.logHead {
		return nil, errGap
	}
	var keys []string
	for _, entry := range entries[1:] {
		keys = append(keys, entry.Keys...)
	}
	slices.Sort(keys)
	return slices.DeleteFunc(slices.Compact(keys), func(key string) bool { return !m.covers(key) }), nil
}

// readLog reads what the log tells of the transactions from first to last. The error is
// errGap where one of them was overwritten meanwhile.
func (s *Store) readLog(ctx context.Context, first, last uint64) ([]logEntry, error) {
	var slots []string
	for n := first; n <= last; n++ {
		slots = append(slots, slotKey(n))
	}
	var entries []logEntry
	for some := range slices.Chunk(slots, maxOps) {
		found, err := s.readSome(ctx, some)
		if err != nil {
			return nil, err
		}
		for _, slot := range some {
			var entry logEntry
			if err := json.Unmarshal(found[slot], &entry); err != nil || entry.N != first+uint64(len(entries)) {
				return nil, errGap
			}
			entries = append(entries, entry)
		}
	}
	return entries, nil
}

func (m *Mirror) covers(key string) bool {
	return slices.ContainsFunc(m.prefixes, func(p string) bool { return strings.HasPrefix(key, p) })
}

// reload reads all. What is written meanwhile comes after the position that it
// began at, and is read once more.
func (m *Mirror) reload(ctx context.Context, now position) error {
	records := make(map[string]KV)
	for _, prefix := range m.prefixes {
		all, err := m.store.Load(ctx, prefix)
		if err != nil {
			return err
		}
		for _, kv := range all {
			m.hold(records, kv.Key, kv.Value)
		}
	}
	m.records = records
	m.at = now
	return nil
}

// readSome reads up to maxOps keys as they are now, at one moment; one that is not
// there has the value nil.
func (s *Store) readSome(ctx context.Context, keys []string) (map[string][]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	ops := make(api.TxnOps, len(keys))
	for i, key := range keys {
		ops[i] = &api.TxnOp{KV: &api.KVTxnOp{Verb: api.KVGetOrEmpty, Key: s.prefix + key}}
	}
	ok, response, _, err := s.client.Txn().Txn(ops, (&api.QueryOptions{RequireConsistent: true}).WithContext(ctx))
	if err != nil {
		return nil, fmt.Errorf("read %d keys from Consul, starting with %s: %w", len(keys), s.prefix+keys[0], err)
	}
	if !ok && len(response.Errors) > 0 {
		return nil, fmt.Errorf("read %d keys from Consul, starting with %s: rejected: %s", len(keys), s.prefix+keys[0], response.Errors[0].What)
	}
	if len(response.Results) != len(keys) { // it leaves out what a token may not read
		return nil, fmt.Errorf("read %d keys from Consul, starting with %s: got %d: check that gangd's token has the policy terraform/policies/gangd.consul.policy.hcl",
			len(keys), s.prefix+keys[0], len(response.Results))
	}
	found := make(map[string][]byte, len(keys))
	for i, result := range response.Results {
		found[keys[i]] = nil
		if result.KV != nil && result.KV.ModifyIndex != 0 {
			found[keys[i]] = append([]byte{}, result.KV.Value...) // not nil, if it is empty
		}
	}
	return found, nil
}

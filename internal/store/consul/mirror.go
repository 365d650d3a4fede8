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
	// mirrorPause is the minimum time between two reads of the log, so that the writes in between are read together.
	// A new leader reads the remainder in Take.
	mirrorPause = 500 * time.Millisecond
	// If more than 1/reloadDivisor of the records have changed, a mirror reloads all records instead of reading each
	// changed one.
	reloadDivisor = 4
	// minReloadKeys is how many changed records are always read individually, however small the mirror is.
	minReloadKeys = 1000
)

// Mirror is a follower's copy of the records below some prefixes. The change log lists the keys that each transaction
// changed, so the cost of keeping up is proportional to the writes, and memory is proportional to the records. A
// manual write that bypasses the log is not seen until the epoch is raised.
type Mirror struct {
	store    *Store
	decode   func(key string, value []byte) any
	prefixes []string

	// mu is held while the copy is updated.
	mu      sync.Mutex
	records map[string]KV
	at      position
}

// position is the point in the log up to which a mirror is current. The zero value forces a full reload.
type position struct {
	epoch string
	logHead
}

// NewMirror returns an empty mirror of the records below the prefixes. Each record is passed to decode as soon as it
// is read, and the mirror keeps the result. If decode is nil or returns nil, the mirror keeps the raw bytes.
func NewMirror(s *Store, decode func(key string, value []byte) any, prefixes ...string) *Mirror {
	return &Mirror{store: s, decode: decode, prefixes: prefixes}
}

func (m *Mirror) put(records map[string]KV, key string, value []byte) {
	if m.decode != nil {
		if out := m.decode(key, value); out != nil {
			records[key] = KV{Key: key, Decoded: out}
			return
		}
	}
	records[key] = KV{Key: key, Value: value}
}

// Fill reads all records, and retries until it succeeds or ctx ends.
func (m *Mirror) Fill(ctx context.Context) error {
	for retries := m.store.newRetrier("failed to read records"); ; {
		err := m.catchUp(ctx)
		if err == nil || ctx.Err() != nil {
			return ctx.Err()
		}
		_ = retries.logAndWait(ctx, err) // fails only if ctx ends
	}
}

// Follow keeps the copy up to date until ctx ends.
func (m *Mirror) Follow(ctx context.Context) {
	retries := m.store.newRetrier("failed to watch records")
	defer m.store.mirrorFailing.Store(false)
	var index uint64
	for ctx.Err() == nil {
		err := m.catchUp(ctx)
		m.store.mirrorFailing.Store(err != nil)
		if err == nil {
			opts := &api.QueryOptions{WaitIndex: index, WaitTime: watchTime}
			var meta *api.QueryMeta
			_, meta, err = m.store.get(ctx, headKey, opts)
			if err == nil {
				index = nextIndex(index, meta.LastIndex)
				retries.reset()
				_ = retry.Sleep(ctx, mirrorPause) // fails only if ctx ends
				continue
			}
		}
		index = 0
		_ = retries.logAndWait(ctx, err) // fails only if ctx ends
	}
}

// MirrorFailing reports whether the last attempt of Mirror.Follow to catch up failed.
func (s *Store) MirrorFailing() bool { return s.mirrorFailing.Load() }

// Take returns all current records, sorted by key, and empties the mirror. It reads only the changes that the copy
// lacks. The caller must hold the leader lock, so that there are no concurrent writes.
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

// catchUp brings the copy up to date. Once started, it continues even if ctx ends, because a following Take needs the
// same data.
func (m *Mirror) catchUp(ctx context.Context) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if ctx.Err() != nil {
		return ctx.Err() // Take may already have emptied the mirror
	}
	return m.advance(context.WithoutCancel(ctx))
}

// errGap means that the log does not cover all changes since the mirror's position.
var errGap = errors.New("the change log was truncated")

// advance reads the records that changed since the last call, or all records if the log cannot identify them.
func (m *Mirror) advance(ctx context.Context) error {
	latest, err := m.readPosition(ctx)
	if err != nil || latest == m.at {
		return err
	}
	keys, err := m.changedKeys(ctx, latest)
	if err == nil && len(keys) > max(minReloadKeys, len(m.records)/reloadDivisor) {
		err = errGap
	}
	if errors.Is(err, errGap) {
		return m.reload(ctx, latest)
	}
	if err != nil {
		return err
	}
	for chunk := range slices.Chunk(keys, maxOps) {
		found, err := m.store.readKeys(ctx, chunk)
		if err != nil {
			return err
		}
		for key, value := range found {
			if value == nil {
				delete(m.records, key)
			} else {
				m.put(m.records, key, value)
			}
		}
	}
	m.at = latest
	return nil
}

// readPosition reads the current epoch and log head.
func (m *Mirror) readPosition(ctx context.Context) (position, error) {
	found, err := m.store.readKeys(ctx, []string{epochKey, headKey})
	if err != nil {
		return position{}, err
	}
	latest := position{epoch: string(found[epochKey])}
	if head := found[headKey]; head != nil {
		if err := json.Unmarshal(head, &latest.logHead); err != nil {
			return position{}, fmt.Errorf("read %s: %w", m.store.prefix+headKey, err)
		}
	}
	return latest, nil
}

// changedKeys returns the keys that were changed by the transactions after m.at. It returns errGap unless the log
// still has the same entry at m.at, because after a restore the same numbers refer to different transactions.
func (m *Mirror) changedKeys(ctx context.Context, latest position) ([]string, error) {
	if m.records == nil || latest.epoch != m.at.epoch || latest.N < m.at.N || latest.N-m.at.N >= logSlots || m.at.N == 0 {
		return nil, errGap
	}
	entries, err := m.store.readLog(ctx, m.at.N, latest.N)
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

// readLog returns the log entries of the transactions from first to last. It returns errGap if one of them has been
// overwritten.
func (s *Store) readLog(ctx context.Context, first, last uint64) ([]logEntry, error) {
	var slots []string
	for n := first; n <= last; n++ {
		slots = append(slots, slotKey(n))
	}
	var entries []logEntry
	for chunk := range slices.Chunk(slots, maxOps) {
		found, err := s.readKeys(ctx, chunk)
		if err != nil {
			return nil, err
		}
		for _, slot := range chunk {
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

// reload reads all records. Any concurrent write comes after the position latest, so the next update reads its record again.
func (m *Mirror) reload(ctx context.Context, latest position) error {
	records := make(map[string]KV)
	for _, prefix := range m.prefixes {
		all, err := m.store.Load(ctx, prefix)
		if err != nil {
			return err
		}
		for _, kv := range all {
			m.put(records, kv.Key, kv.Value)
		}
	}
	m.records = records
	m.at = latest
	return nil
}

// readKeys reads up to maxOps keys in one consistent snapshot. A missing key has the value nil.
func (s *Store) readKeys(ctx context.Context, keys []string) (map[string][]byte, error) {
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
	if len(response.Results) != len(keys) { // Consul omits keys that the token may not read
		return nil, fmt.Errorf("read %d keys from Consul, starting with %s: got %d: check that gangd's token has the policy terraform/policies/gangd.consul.policy.hcl",
			len(keys), s.prefix+keys[0], len(response.Results))
	}
	found := make(map[string][]byte, len(keys))
	for i, result := range response.Results {
		found[keys[i]] = nil
		if result.KV != nil && result.KV.ModifyIndex != 0 {
			found[keys[i]] = append([]byte{}, result.KV.Value...) // an empty value must not be nil
		}
	}
	return found, nil
}

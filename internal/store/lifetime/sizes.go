package lifetime

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"path"
	"strconv"
	"strings"
	"sync"

	"github.com/gangd/gangd/internal/store/blob"
)

const storedFolder = "index/stored/"

// StoredBytes returns the size of each tenant's ended runs, with their uploads. The first call of a term lists the
// index of sizes. If it times out, the next call continues the listing.
func (s *Service) StoredBytes(ctx context.Context) (map[string]int64, error) {
	ended, err := s.leader.EndedGangs(ctx)
	if err != nil {
		return nil, err
	}
	if !ended.ClockWrong {
		if err := s.reviewRecent(ctx, ended); err != nil {
			return nil, err
		}
	}
	return s.sizes.totals(ctx)
}

// sizeIndex is the index of stored bytes. It has an empty object for each run or upload. The object's key holds the
// tenant and the size, so one list request returns a thousand sizes.
type sizeIndex struct {
	store  *blob.Store
	shards [256]shard
}

type shard struct {
	mu sync.Mutex
	// totals maps each tenant to the sum of its sizes in this shard. It is nil if the sums are unknown.
	totals map[string]int64
}

// sizeEntry is a parsed key of the index.
type sizeEntry struct {
	key, tenant string
	bytes       int64
}

func shardFolder(n int) string { return fmt.Sprintf("%s%02x/", storedFolder, n) }

func shardOf(name string) int { return int(sha256.Sum256([]byte(name))[0]) }

func parseSize(key string) (_ sizeEntry, ok bool) {
	fields := strings.Split(path.Base(key), ".")
	if len(fields) != 3 {
		return sizeEntry{}, false
	}
	tenant, tenantErr := hex.DecodeString(fields[1])
	bytes, bytesErr := strconv.ParseInt(fields[2], 10, 64)
	return sizeEntry{key, string(tenant), bytes}, tenantErr == nil && bytesErr == nil
}

// find returns the index entries for a name. There are several only if a call of set was interrupted.
func (index *sizeIndex) find(ctx context.Context, name string) (found []sizeEntry, _ error) {
	const limit = 16
	folder := shardFolder(shardOf(name))
	keys, err := index.store.Range(ctx, blob.Range{Folder: folder, From: name + ".", Limit: limit})
	for _, key := range keys {
		if entry, ok := parseSize(folder + key); ok && strings.HasPrefix(key, name+".") {
			found = append(found, entry)
		}
	}
	return found, err
}

// tenant returns the owner of a name, or "" if that is unknown.
func (index *sizeIndex) tenant(ctx context.Context, name string) (string, error) {
	found, err := index.find(ctx, name)
	if err != nil || len(found) == 0 {
		return "", err
	}
	return found[0].tenant, nil
}

// set replaces the size recorded for a name. A size of 0 removes the entry.
func (index *sizeIndex) set(ctx context.Context, name, tenant string, bytes int64) error {
	n := shardOf(name)
	shard := &index.shards[n]
	shard.mu.Lock()
	defer shard.mu.Unlock()
	old, err := index.find(ctx, name)
	if err != nil {
		return err
	}
	key := fmt.Sprintf("%s%s.%x.%d", shardFolder(n), name, tenant, bytes)
	if len(old) == 1 && old[0].key == key {
		return nil
	}
	totals := shard.totals
	shard.totals = nil // mark the sums as unknown for now, because a write that fails may still take effect
	if bytes > 0 {
		if err := index.store.Mark(ctx, key); err != nil {
			return err
		}
	}
	for _, entry := range old {
		if entry.key == key {
			continue
		}
		if err := index.store.Remove(ctx, entry.key); err != nil {
			return err
		}
	}
	if totals != nil {
		totals[tenant] += bytes
		for _, entry := range old {
			totals[entry.tenant] -= entry.bytes
		}
	}
	shard.totals = totals
	return nil
}

func (index *sizeIndex) totals(ctx context.Context) (map[string]int64, error) {
	numbers := make([]int, len(index.shards))
	for n := range numbers {
		numbers[n] = n
	}
	var mu sync.Mutex
	sum := make(map[string]int64)
	err := forEach(numbers, func(n int) error {
		shard := &index.shards[n]
		shard.mu.Lock()
		defer shard.mu.Unlock()
		if err := index.load(ctx, n); err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		for tenant, bytes := range shard.totals {
			if bytes != 0 {
				sum[tenant] += bytes
			}
		}
		return nil
	})
	return sum, err
}

// load lists a shard whose totals are unknown. The caller holds its lock.
func (index *sizeIndex) load(ctx context.Context, n int) error {
	if index.shards[n].totals != nil {
		return nil
	}
	totals := make(map[string]int64)
	err := index.store.Walk(ctx, shardFolder(n), func(o blob.Object) error {
		if entry, ok := parseSize(o.Key); ok {
			totals[entry.tenant] += entry.bytes
		}
		return nil
	})
	if err == nil {
		index.shards[n].totals = totals
	}
	return err
}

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

// sizes is the index of stored bytes. It has an empty object for each run or upload, whose key holds
// the tenant and the size, so a listing returns a thousand of them per request.
type sizes struct {
	store  *blob.Store
	shards [256]shard
}

type shard struct {
	mu sync.Mutex
	// totals is the sum of the shard's sizes by tenant, or nil if the sums are unknown.
	totals map[string]int64
}

type size struct {
	key, tenant string
	bytes       int64
}

func shardFolder(n int) string { return fmt.Sprintf("%s%02x/", storedFolder, n) }

func shardOf(name string) int { return int(sha256.Sum256([]byte(name))[0]) }

func parseSize(key string) (_ size, ok bool) {
	fields := strings.Split(path.Base(key), ".")
	if len(fields) != 3 {
		return size{}, false
	}
	tenant, tenantErr := hex.DecodeString(fields[1])
	bytes, bytesErr := strconv.ParseInt(fields[2], 10, 64)
	return size{key, string(tenant), bytes}, tenantErr == nil && bytesErr == nil
}

// find returns the index entries for a name. There are several only if a call of set was interrupted.
func (z *sizes) find(ctx context.Context, name string) (found []size, _ error) {
	const limit = 16
	folder := shardFolder(shardOf(name))
	keys, err := z.store.Range(ctx, blob.Range{Folder: folder, From: name + ".", Limit: limit})
	for _, key := range keys {
		if entry, ok := parseSize(folder + key); ok && strings.HasPrefix(key, name+".") {
			found = append(found, entry)
		}
	}
	return found, err
}

// tenant returns the owner of a name, or "" if that is unknown.
func (z *sizes) tenant(ctx context.Context, name string) (string, error) {
	found, err := z.find(ctx, name)
	if err != nil || len(found) == 0 {
		return "", err
	}
	return found[0].tenant, nil
}

// set replaces the size recorded for a name. A size of 0 removes the entry.
func (z *sizes) set(ctx context.Context, name, tenant string, bytes int64) error {
	n := shardOf(name)
	shard := &z.shards[n]
	shard.mu.Lock()
	defer shard.mu.Unlock()
	old, err := z.find(ctx, name)
	if err != nil {
		return err
	}
	key := fmt.Sprintf("%s%s.%x.%d", shardFolder(n), name, tenant, bytes)
	if len(old) == 1 && old[0].key == key {
		return nil
	}
	totals := shard.totals
	shard.totals = nil // a write that fails may still take effect
	if bytes > 0 {
		if err := z.store.Mark(ctx, key); err != nil {
			return err
		}
	}
	for _, entry := range old {
		if entry.key == key {
			continue
		}
		if err := z.store.Remove(ctx, entry.key); err != nil {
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

func (z *sizes) totals(ctx context.Context) (map[string]int64, error) {
	numbers := make([]int, len(z.shards))
	for n := range numbers {
		numbers[n] = n
	}
	var mu sync.Mutex
	sum := make(map[string]int64)
	err := forEach(numbers, func(n int) error {
		shard := &z.shards[n]
		shard.mu.Lock()
		defer shard.mu.Unlock()
		if err := z.load(ctx, n); err != nil {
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
func (z *sizes) load(ctx context.Context, n int) error {
	if z.shards[n].totals != nil {
		return nil
	}
	totals := make(map[string]int64)
	err := z.store.Walk(ctx, shardFolder(n), func(o blob.Object) error {
		if entry, ok := parseSize(o.Key); ok {
			totals[entry.tenant] += entry.bytes
		}
		return nil
	})
	if err == nil {
		z.shards[n].totals = totals
	}
	return err
}

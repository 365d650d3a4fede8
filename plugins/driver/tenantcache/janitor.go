package tenantcache

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/gangd/gangd/plugins/driver/allocdir"
)

const (
	// maxIdle is how long a cache stays without any gang using it.
	maxIdle = 30 * 24 * time.Hour
	// measurePause is the pause after a cache's measurement, as a multiple of its duration. A cache of any size thus
	// takes at most 1% of a core.
	measurePause = 100
	// defaultShare is the part of the file system that the caches may use by default: one in five bytes or inodes.
	defaultShare = 5
)

// Disk describes the file system of a store. An amount that the file system does not report is zero.
type Disk struct {
	Total allocdir.Space
	// Spare is the free space beyond the reserve against disk pressure.
	Spare allocdir.Space
}

// Janitor keeps a store within its limit. Its methods must not be called concurrently.
type Janitor struct {
	// MaxBytes limits the sum of the current caches. If it is nil, the limit is a fifth of the file system.
	MaxBytes *int64

	nextMeasurement map[cache]time.Time
}

// Sweep deletes the files of ended leases and the caches that are no longer needed, and then enforces the limit.
// It measures only caches that were used since their last measurement. disk is called after those deletions.
func (j *Janitor) Sweep(ctx context.Context, s Store, disk func() Disk) error {
	var errs []error
	var current []cache
	next := make(map[cache]time.Time)
	for _, c := range s.list() {
		isCurrent, err := s.tidy(c, func() bool { return time.Since(c.lastUse()) > maxIdle })
		errs = append(errs, err)
		if !isCurrent {
			continue
		}
		current = append(current, c)
		next[c] = j.nextMeasurement[c]
		began := time.Now()
		if began.After(next[c]) && !c.isMeasured() {
			errs = append(errs, c.measure(ctx))
			next[c] = time.Now().Add(measurePause * time.Since(began))
		}
	}
	j.nextMeasurement = next

	for _, c := range j.excess(current, disk()) {
		_, err := s.tidy(c, func() bool { return true })
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// excess returns the caches that must go for the others to fit. The largest go first, so that a tenant cannot displace
// a smaller cache. The caches may also never take more than they leave free, so they shrink as a disk fills up.
func (j *Janitor) excess(caches []cache, disk Disk) []cache {
	maxBytes := disk.Total.Bytes / defaultShare
	if j.MaxBytes != nil {
		maxBytes = *j.MaxBytes
	}
	var excess []cache
	fit := func(amountIn func(allocdir.Space) int64, limit int64) {
		if amountIn(disk.Total) == 0 {
			return
		}
		sizes := sortBySize(caches, amountIn)
		var sum int64
		for _, size := range sizes {
			sum += size
		}
		limit = min(limit, (sum+amountIn(disk.Spare))/2)
		for len(caches) > 0 && sum > limit {
			sum -= sizes[caches[0]]
			excess = append(excess, caches[0])
			caches = caches[1:]
		}
	}
	fit(bytesIn, maxBytes)
	fit(inodesIn, disk.Total.Inodes/defaultShare)
	return excess
}

func bytesIn(s allocdir.Space) int64  { return s.Bytes }
func inodesIn(s allocdir.Space) int64 { return s.Inodes }

// sortBySize sorts caches by their recorded size, largest first, and returns the sizes.
func sortBySize(caches []cache, amountIn func(allocdir.Space) int64) map[cache]int64 {
	sizes := make(map[cache]int64)
	for _, c := range caches {
		sizes[c] = amountIn(c.recordedSize())
	}
	slices.SortStableFunc(caches, func(a, b cache) int { return cmp.Compare(sizes[b], sizes[a]) })
	return sizes
}

// Reclaim deletes the caches that no gang uses, largest first, for as long as isShort reports that space is short.
func (s Store) Reclaim(isShort func() bool) error {
	caches := s.list()
	sortBySize(caches, bytesIn)
	var errs []error
	for _, c := range caches {
		if !isShort() {
			break
		}
		_, err := s.tidy(c, func() bool {
			held, _ := c.leases()
			return len(held) == 0
		})
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// tidy retires a cache if mustGo reports true, which is called with the store's lock. It then deletes a retired cache
// that has no lease, and otherwise the files of the leases that have ended.
func (s Store) tidy(c cache, mustGo func() bool) (isCurrent bool, err error) {
	var held []leaseRecord
	var ended []string
	err = s.locked(func() error {
		held, ended = c.leases()
		if len(held)+len(ended) > 0 {
			c.markUsed()
		}
		if len(held) > 0 && len(ended) > 0 {
			c.forgiveGrowth()
		}
		isCurrent = c.isCurrent() && !mustGo()
		if isCurrent {
			return nil
		}
		return c.retire()
	})
	if err != nil {
		return false, err
	}
	if !isCurrent && len(held) == 0 {
		return false, removeTree(filepath.Split(string(c)))
	}
	for _, id := range ended {
		err = errors.Join(err, c.removeLease(id))
	}
	return isCurrent, err
}

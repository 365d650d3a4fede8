// Package diskpressure detects that the file system of Nomad's allocation directories is nearly full,
// and finds the lane that filled it. It only reports: the leader decides what to stop.
package diskpressure

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
	"github.com/gangd/gangd/plugins/driver/spool"
	"github.com/gangd/gangd/plugins/driver/tenantcache"
)

// By default, the minimum free space is a tenth of the file system, capped at these amounts.
const (
	defaultMinBytes  = 2 << 30
	defaultMinInodes = 10_000
)

// Volume is the file system that holds a directory.
type Volume struct {
	Dir string
	// MinFreeMiB is the setting disk_min_free_mib, or nil for the default.
	MinFreeMiB *int64
}

// level is the usage of one resource of a Volume: bytes or inodes.
type level struct {
	total, free, minimum int64
	inodes               bool
}

func (l level) amountIn(s allocdir.Space) int64 {
	if l.inodes {
		return s.Inodes
	}
	return s.Bytes
}

func (l level) format(n int64) string {
	if l.inodes {
		return fmt.Sprintf("%d inodes", n)
	}
	return weights.FormatBytes(n)
}

// recoveryThreshold returns the free amount at which the pressure ends. The margin above the minimum keeps a node
// from flapping.
func (l level) recoveryThreshold() int64 { return l.minimum + l.minimum/4 }

func (l level) isLow() bool { return l.free < l.minimum }

// levels returns the levels of bytes and inodes. A level that the file system does not report is never low.
func (v Volume) levels() [2]level {
	var fs unix.Statfs_t
	if unix.Statfs(v.Dir, &fs) != nil || v.MinFreeMiB != nil && *v.MinFreeMiB == 0 {
		return [2]level{}
	}
	clamp := func(n uint64) int64 { return int64(min(n, math.MaxInt64)) }
	bytes := level{total: clamp(fs.Blocks) * fs.Frsize, free: clamp(fs.Bavail) * fs.Frsize}
	bytes.minimum = min(bytes.total/10, defaultMinBytes)
	if v.MinFreeMiB != nil && bytes.total > 0 {
		bytes.minimum = *v.MinFreeMiB << 20
	}
	return [2]level{bytes, {total: clamp(fs.Files), free: clamp(fs.Ffree), minimum: min(clamp(fs.Files)/10, defaultMinInodes), inodes: true}}
}

// find returns a level for which match is true, preferably one that is below its minimum.
func (v Volume) find(match func(level) bool) (level, bool) {
	levels := v.levels()
	if !levels[0].isLow() {
		slices.Reverse(levels[:])
	}
	for _, l := range levels {
		if match(l) {
			return l, true
		}
	}
	return level{}, false
}

// Free returns the space that users other than root can still allocate.
func (v Volume) Free() allocdir.Space {
	l := v.levels()
	return allocdir.Space{Bytes: l[0].free, Inodes: l[1].free}
}

// Reserve returns how many bytes a cache must leave free.
func (v Volume) Reserve() int64 { return v.levels()[0].recoveryThreshold() }

// Low reports whether free bytes or inodes are below their minimum.
func (v Volume) Low() bool {
	_, low := v.find(level.isLow)
	return low
}

func (v Volume) report(l level) *linkpb.DiskPressure {
	problem := fmt.Sprintf("disk pressure: %s has %s of %s free, and needs %s", v.Dir, l.format(l.free), l.format(l.total), l.format(l.recoveryThreshold()))
	return &linkpb.DiskPressure{Problem: strings.ToValidUTF8(problem, "?")}
}

// MeasurePressure measures the lanes in stateDir, and returns a report. It stops measuring when ctx ends. It returns nil
// unless the volume is low.
func (v Volume) MeasurePressure(ctx context.Context, stateDir string) *linkpb.DiskPressure {
	if l, low := v.find(level.isLow); low {
		return v.examine(ctx, l, stateDir)
	}
	return nil
}

func (v Volume) examine(ctx context.Context, l level, stateDir string) *linkpb.DiskPressure {
	report := v.report(l)
	cacheGrowth := make(chan map[string]allocdir.Space)
	go func() { cacheGrowth <- tenantcache.In(v.Dir).Growth(ctx) }()
	consumers, failedUploads := measure(ctx, stateDir)
	addGrowth(consumers, <-cacheGrowth)
	if l.amountIn(failedUploads) > 0 {
		report.Problem += "; failed uploads of files and logs hold " + l.format(l.amountIn(failedUploads))
	}
	if u, offends := l.findOffender(consumers); l.amountIn(u.used) > 0 {
		// If space was freed meanwhile, the measurement may have missed the lane that had it.
		report.Lane = u.lane
		report.Use = l.format(l.amountIn(u.used))
		report.Offender = offends && l.isLow() && v.Low()
		if !l.inodes && u.disk.ReservedBytes > 0 {
			report.Use += ", with an ephemeral_disk of " + l.format(u.disk.ReservedBytes)
		}
	}
	return report
}

// consumer is a user of disk space. It is a lane or, if lane is empty, the partial output that awaits its first upload.
type consumer struct {
	lane string
	disk lane.Disk
	used allocdir.Space
}

// measure measures the space that each lane and the spool use. It walks all lanes concurrently, so that a lane with
// many files does not hide the others.
//
// Failed uploads are returned separately, and do not count as a consumer. They can stay for days, and as the largest
// consumer they would keep any smaller lane that fills the disk from being named.
func measure(ctx context.Context, stateDir string) (consumers []*consumer, failedUploads allocdir.Space) {
	var walks sync.WaitGroup
	defer walks.Wait()
	spooled := new(consumer)
	consumers = []*consumer{spooled}
	dirs, _ := lane.List(stateDir) // the self-check reports an unreadable directory
	for _, dir := range dirs {
		if cfg, err := dir.Config(); err == nil {
			u := &consumer{lane: cfg.Lane, disk: cfg.Disk}
			consumers = append(consumers, u)
			walks.Go(func() { u.used = allocdir.Measure(ctx, string(cfg.AllocDir), pidsOf(dir)) })
		}
	}
	for _, dir := range spool.FailedDirs(stateDir) {
		used := allocdir.Measure(ctx, dir, nil)
		failedUploads.Bytes += used.Bytes
		failedUploads.Inodes += used.Inodes
	}
	spoolTotal := allocdir.Measure(ctx, spool.Dir(stateDir), nil)
	spooled.used = allocdir.Space{Bytes: max(0, spoolTotal.Bytes-failedUploads.Bytes), Inodes: max(0, spoolTotal.Inodes-failedUploads.Inodes)}
	return consumers, failedUploads
}

// pidsOf returns the processes of a lane. They include the keeper, which stages results in deleted files.
func pidsOf(dir lane.Dir) []int {
	k, err := dir.Keeper()
	if err != nil || !k.Alive() {
		return nil
	}
	pids := []int{k.PID}
	descendants, _ := process.Descendants(k.PID)
	for _, s := range descendants {
		pids = append(pids, s.PID)
	}
	return pids
}

// excess returns how much a consumer uses beyond its reservation. A reservation that the volume could never honor is ignored.
func (l level) excess(u *consumer) int64 {
	if l.inodes || u.disk.ReservedBytes > l.total-l.minimum {
		return l.amountIn(u.used)
	}
	return u.used.Bytes - u.disk.ReservedBytes
}

// findOffender returns the offender, which is the lane that has filled the disk. If there is none, it returns the
// largest consumer and false.
//
// The offender is the lane that exceeds its reservation the most, provided that all of these hold:
//
//   - Its reservation is known.
//   - It uses at least as much as the minimum of free space.
//   - The lanes that exceed their reservations together use half of the space that the volume has
//     lost since they started. Otherwise something else has filled the disk.
func (l level) findOffender(consumers []*consumer) (u *consumer, offends bool) {
	var usedByExceeders, freeBefore int64
	for _, u := range consumers {
		if u.lane != "" && l.excess(u) > 0 {
			usedByExceeders += l.amountIn(u.used)
			freeBefore = max(freeBefore, l.amountIn(u.disk.FreeAtStart))
		}
	}
	u = slices.MaxFunc(consumers, func(a, b *consumer) int { return cmp.Compare(l.excess(a), l.excess(b)) })
	if u.disk.ReservedBytes > 0 && l.excess(u) > 0 && l.amountIn(u.used) >= l.minimum && usedByExceeders >= (freeBefore-l.free)/2 {
		return u, true
	}
	return slices.MaxFunc(consumers, func(a, b *consumer) int { return cmp.Compare(l.amountIn(a.used), l.amountIn(b.used)) }), false
}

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

func (l level) of(s allocdir.Space) int64 {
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

// enough returns the free amount at which the pressure ends. The margin above the minimum keeps a node from flapping.
func (l level) enough() int64 { return l.minimum + l.minimum/4 }

func (l level) low() bool { return l.free < l.minimum }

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

// find returns a level that matches, preferably a low one.
func (v Volume) find(is func(level) bool) (level, bool) {
	levels := v.levels()
	if !levels[0].low() {
		slices.Reverse(levels[:])
	}
	for _, l := range levels {
		if is(l) {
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
func (v Volume) Reserve() int64 { return v.levels()[0].enough() }

// Low reports whether free bytes or inodes are below their minimum.
func (v Volume) Low() bool {
	_, low := v.find(level.low)
	return low
}

func (v Volume) report(l level) *linkpb.DiskPressure {
	problem := fmt.Sprintf("disk pressure: %s has %s of %s free, and needs %s", v.Dir, l.format(l.free), l.format(l.total), l.format(l.enough()))
	return &linkpb.DiskPressure{Problem: strings.ToValidUTF8(problem, "?")}
}

// Examine measures the lanes in stateDir, and returns a report. It stops measuring when ctx ends. It returns nil
// unless the volume is low.
func (v Volume) Examine(ctx context.Context, stateDir string) *linkpb.DiskPressure {
	if l, low := v.find(level.low); low {
		return v.examine(ctx, l, stateDir)
	}
	return nil
}

func (v Volume) examine(ctx context.Context, l level, stateDir string) *linkpb.DiskPressure {
	report := v.report(l)
	users, deferred := measure(ctx, stateDir)
	if l.of(deferred) > 0 {
		report.Problem += "; failed uploads of files and logs hold " + l.format(l.of(deferred))
	}
	if u, offends := l.findOffender(users); l.of(u.used) > 0 {
		// If space was freed meanwhile, the measurement may have missed the lane that had it.
		report.Lane = u.lane
		report.Use = l.format(l.of(u.used))
		report.Offender = offends && l.low() && v.Low()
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

// measure walks all lanes concurrently, so that a lane with many files does not hide the others. Deferred uploads do
// not count as a consumer: they can stay for days, and would shield every smaller lane that fills the disk.
func measure(ctx context.Context, stateDir string) (users []*consumer, deferred allocdir.Space) {
	var walks sync.WaitGroup
	defer walks.Wait()
	spooled := new(consumer)
	users = []*consumer{spooled}
	dirs, _ := lane.List(stateDir) // the self-check reports an unreadable directory
	for _, dir := range dirs {
		if cfg, err := dir.Config(); err == nil {
			u := &consumer{lane: cfg.Lane, disk: cfg.Disk}
			users = append(users, u)
			walks.Go(func() { u.used = allocdir.Measure(ctx, string(cfg.AllocDir), pidsOf(dir)) })
		}
	}
	for _, dir := range spool.Deferred(stateDir) {
		used := allocdir.Measure(ctx, dir, nil)
		deferred.Bytes = deferred.Bytes + used.Bytes
		deferred.Inodes = deferred.Inodes + used.Inodes
	}
	all := allocdir.Measure(ctx, spool.Dir(stateDir), nil)
	spooled.used = allocdir.Space{Bytes: max(0, all.Bytes-deferred.Bytes), Inodes: max(0, all.Inodes-deferred.Inodes)}
	return users, deferred
}

// pidsOf returns the processes of a lane. They include the keeper, which stages results in deleted files.
func pidsOf(dir lane.Dir) []int {
	k, err := dir.Keeper()
	if err != nil || !k.Alive() {
		return nil
	}
	pids := []int{k.PID}
	below, _ := process.Descendants(k.PID)
	for _, s := range below {
		pids = append(pids, s.PID)
	}
	return pids
}

// excess returns how much a consumer uses beyond its reservation. A reservation that the volume could never honor is ignored.
func (l level) excess(u *consumer) int64 {
	if l.inodes || u.disk.ReservedBytes > l.total-l.minimum {
		return l.of(u.used)
	}
	return u.used.Bytes - u.disk.ReservedBytes
}

// findOffender returns the offender, or else the largest consumer. The offender is the lane that exceeds its
// reservation the most, on two conditions. It must use at least as much as the minimum of free space. And the lanes
// that exceed their reservations must together use half of the space that the volume has lost since they started,
// because otherwise something else has filled the disk. A lane whose reservation is unknown is never the offender.
func (l level) findOffender(users []*consumer) (u *consumer, offends bool) {
	var held, freeBefore int64
	for _, u := range users {
		if u.lane != "" && l.excess(u) > 0 {
			held = held + l.of(u.used)
			freeBefore = max(freeBefore, l.of(u.disk.FreeAtStart))
		}
	}
	u = slices.MaxFunc(users, func(a, b *consumer) int { return cmp.Compare(l.excess(a), l.excess(b)) })
	if u.disk.ReservedBytes > 0 && l.excess(u) > 0 && l.of(u.used) >= l.minimum && held >= (freeBefore-l.free)/2 {
		return u, true
	}
	return slices.MaxFunc(users, func(a, b *consumer) int { return cmp.Compare(l.of(a.used), l.of(b.used)) }), false
}

package diskpressure

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/plugins/driver/spool"
)

const (
	// sampleInterval is short, because a program that fills the disk often deletes its files as it fails.
	sampleInterval = 100 * time.Millisecond
	// settleTime is how long a volume must have enough space before the pressure ends. The offender is the lane that
	// has filled the disk. The monitor also waits this long for an offender's space to be freed before it names
	// another offender.
	settleTime = 10 * time.Second
	// measureLimit limits the duration of one measurement of the lanes, and the pause after it.
	measureLimit = time.Minute
)

// Monitor tracks the disk pressure of a node. The zero value is ready to use.
type Monitor struct {
	dir    atomic.Pointer[string]
	report atomic.Pointer[linkpb.DiskPressure]

	// Only Run uses these fields. They hold when space was last short, and the latest offender with the time at which
	// it was named.
	shortAt, offenderAt time.Time
	offender            string
}

// Watch sets the directory that holds the allocations. Nomad reveals it only with the first task.
func (m *Monitor) Watch(dir string) { m.dir.Store(&dir) }

// Dir returns the directory that holds the allocations, or "" if it is not known yet.
func (m *Monitor) Dir() string {
	if dir := m.dir.Load(); dir != nil {
		return *dir
	}
	return ""
}

// Report returns the current pressure, or nil. It does not touch the disk.
func (m *Monitor) Report() *linkpb.DiskPressure { return m.report.Load() }

// Run samples the volume until ctx ends. It calls reclaim to free caches, and changed for each new Report.
func (m *Monitor) Run(ctx context.Context, stateDir string, minFreeMiB *int64, reclaim, changed func()) {
	if target, err := os.Readlink(spool.Dir(stateDir)); err == nil { // an earlier plugin process has run tasks
		m.dir.CompareAndSwap(nil, new(filepath.Dir(target)))
	}
	publish := func(report *linkpb.DiskPressure) {
		if !proto.Equal(m.report.Swap(report), report) {
			changed()
		}
	}
	var backoffUntil time.Time
	for pause := time.Duration(0); retry.Sleep(ctx, pause) == nil; pause = sampleInterval {
		began := time.Now()
		dir := m.dir.Load()
		if dir == nil {
			continue
		}
		v := Volume{*dir, minFreeMiB}
		if began.Before(backoffUntil) && (v.Low() || !m.Report().GetOffender()) { // the backoff does not delay withdrawing an offender
			continue
		}
		if m.sample(ctx, began, v, stateDir, reclaim, publish) {
			backoffUntil = time.Now().Add(min(max(time.Second, 4*time.Since(began)), measureLimit))
		}
	}
}

// sample checks the volume once, and publishes the result. It reports whether it measured the lanes.
func (m *Monitor) sample(ctx context.Context, now time.Time, v Volume, stateDir string, reclaim func(), publish func(*linkpb.DiskPressure)) bool {
	last := m.Report()
	isShort := func(l level) bool { return l.isLow() || last != nil && l.free < l.recoveryThreshold() }
	if _, short := v.find(isShort); short {
		reclaim()
	}
	l, short := v.find(isShort)
	switch {
	case short:
		m.shortAt = now
	case last != nil && now.Sub(m.shortAt) < settleTime:
		publish(&linkpb.DiskPressure{Problem: last.Problem, Lane: last.Lane, Use: last.Use})
		return false
	default:
		publish(nil)
		return false
	}
	if last == nil {
		publish(v.report(l)) // publish first, because measuring can take long
	}
	ctx, cancel := context.WithTimeout(ctx, measureLimit)
	defer cancel()
	report := v.examine(ctx, l, stateDir)
	report.Offender = report.Offender && (report.Lane == m.offender || now.Sub(m.offenderAt) >= settleTime)
	if report.Offender {
		m.offender = report.Lane
		m.offenderAt = now
	}
	publish(report)
	return true
}

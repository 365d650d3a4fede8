// Package goodput measures how much of the cluster's GPU time advances gangs.
package goodput

import "time"

const (
	// window is the period that Recent covers. The actual period can be shorter by up to markEvery.
	window    = time.Hour
	markEvery = time.Minute
)

// Totals are in GPU-seconds. Idle, Overhead and Running add up to the capacity.
type Totals struct {
	Idle float64
	// Overhead is the time of GPUs that are held by gangs that are loading, restoring or stopping.
	Overhead float64
	Running  float64
	// Lost is the part of Running that has to be repeated.
	Lost float64
}

// Since returns the increase from earlier totals.
func (t Totals) Since(earlier Totals) Totals {
	return Totals{t.Idle - earlier.Idle, t.Overhead - earlier.Overhead, t.Running - earlier.Running, t.Lost - earlier.Lost}
}

// Meter integrates GPU counts over time. The zero value is ready for use.
type Meter struct {
	totals Totals
	at     time.Time
	marks  []mark // oldest first
}

// mark is a copy of the totals at a past time. Recent subtracts the oldest mark from the current totals.
type mark struct {
	at     time.Time
	totals Totals
}

// Sample attributes the time since the previous sample to the given GPU counts.
func (m *Meter) Sample(now time.Time, idle, overhead, running int) {
	if !m.at.IsZero() {
		seconds := max(0, now.Sub(m.at).Seconds())
		m.totals.Idle += float64(idle) * seconds
		m.totals.Overhead += float64(overhead) * seconds
		m.totals.Running += float64(running) * seconds
	}
	m.at = now
	if len(m.marks) == 0 || now.Sub(m.marks[len(m.marks)-1].at) >= markEvery {
		m.marks = append(m.marks, mark{now, m.totals})
	}
	for now.Sub(m.marks[0].at) > window {
		m.marks = m.marks[1:]
	}
}

// RecordLostTime records run time that has to be repeated.
func (m *Meter) RecordLostTime(gpus int, d time.Duration) {
	m.totals.Lost += float64(gpus) * max(0, d.Seconds())
}

// Totals returns the totals since the first sample.
func (m *Meter) Totals() Totals { return m.totals }

// Recent returns the goodput as a share of capacity, and the period that it covers.
// Both are 0 if there was no capacity.
func (m *Meter) Recent() (share float64, period time.Duration) {
	if len(m.marks) == 0 {
		return 0, 0
	}
	t := m.totals.Since(m.marks[0].totals)
	capacity := t.Idle + t.Overhead + t.Running
	if capacity <= 0 {
		return 0, 0
	}
	return max(0, t.Running-t.Lost) / capacity, m.at.Sub(m.marks[0].at)
}

package modelset

import (
	"slices"
	"time"
)

// Key identifies a set of weights. A name can stand for several versions over time.
type Key struct{ Ref, Version string }

// Files holds the paths at which the ranks see a model's directories.
type Files struct {
	Dir, SharedDir string
	// Bytes is the size of the pinned files, or 0.
	Bytes int64
}

// state is the lifecycle state of a model. The values are in lifecycle order.
type state int

const (
	opening state = iota
	opened        // the model waits for free memory
	loading
	measuring
	parked
	waking
	active
	evicting
	closing
)

// model is one copy of a model in the lane.
type model struct {
	id    int
	key   Key
	state state
	files Files
	// responded records which ranks have responded to the latest order.
	responded []bool
	// since is when the model was opened, parked or evicted.
	since time.Time

	// reservedBytes is the Load's limit, which counts towards the budget until the model is measured.
	reservedBytes int64
	bytes         int64
	privateBytes  int64 // the part of bytes outside the shared directory

	background bool
	// direct is true if the model is loaded directly onto the GPUs, and so cannot be parked.
	direct bool
	// unwanted is true if the model must be evicted as soon as possible.
	unwanted bool
	// blocking is true if the ranks or their GPUs are occupied until the model's eviction ends.
	blocking bool
}

func (m *model) isUnloading() bool { return m.state >= evicting }

func (m *model) blocks() bool { return m.blocking }

func (m *model) chargedBytes() int64 { return m.reservedBytes + m.bytes }

// recordResponse records a rank's response, and reports whether all ranks have responded.
func (m *model) recordResponse(local int) bool {
	m.responded[local] = true
	return !slices.Contains(m.responded, false)
}

func (m *model) park(now time.Time) {
	m.state = parked
	m.since = now
}

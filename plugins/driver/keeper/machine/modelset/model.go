package modelset

import (
	"slices"
	"time"
)

// Key identifies a set of weights. A name can stand for several versions over time.
type Key struct{ Ref, Version string }

// Files gives the paths at which the ranks see a model's directories.
type Files struct {
	Dir, SharedDir string
	// Bytes is the size of the pinned files, or 0.
	Bytes int64
}

// state is ordered by a model's progress.
type state int

const (
	opening state = iota
	opened        // waits for room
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
	// answered has the ranks that have answered the latest order.
	answered []bool
	// since is when it was opened, parked or evicted.
	since time.Time

	// reservedBytes is the Load's limit, which counts towards the budget until the model is measured.
	reservedBytes int64
	bytes         int64
	privateBytes  int64 // the part of bytes outside the shared directory

	background bool
	// direct is true if it is loaded straight onto the GPUs, and so cannot be parked.
	direct bool
	// unwanted is true if it is to be evicted as soon as that is possible.
	unwanted bool
	// blocking is true if the ranks or their GPUs are occupied until its eviction ends.
	blocking bool
}

func (x *model) leaving() bool { return x.state >= evicting }

func (x *model) blocks() bool { return x.blocking }

func (x *model) chargedBytes() int64 { return x.reservedBytes + x.bytes }

// answer records a rank's answer, and reports whether all ranks have answered.
func (x *model) answer(local int) bool {
	x.answered[local] = true
	return !slices.Contains(x.answered, false)
}

func (x *model) park(now time.Time) {
	x.state = parked
	x.since = now
}

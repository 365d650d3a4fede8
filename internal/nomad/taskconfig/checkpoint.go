package taskconfig

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Layout says which ranks write a checkpoint and which files each gets back.
type Layout string

const (
	// LayoutAuto infers both from the files.
	LayoutAuto Layout = "auto"
	// LayoutPerRank requires files from every rank, and restores only its own.
	LayoutPerRank Layout = "per_rank"
	// LayoutShared lets any rank write, and restores all files to every rank.
	LayoutShared Layout = "shared"
)

const (
	minSettle = 10 * time.Millisecond
	maxSettle = time.Minute
)

var signals = map[string]syscall.Signal{
	"SIGHUP": syscall.SIGHUP, "SIGINT": syscall.SIGINT, "SIGTERM": syscall.SIGTERM,
	"SIGUSR1": syscall.SIGUSR1, "SIGUSR2": syscall.SIGUSR2, "none": 0,
}

// Checkpoint configures checkpoints for protocol "none". Signal 0 means that
// none is sent: the program saves on its own schedule.
type Checkpoint struct {
	// Signal requests a periodic checkpoint.
	Signal syscall.Signal `json:"signal"`
	// StopSignal requests the last checkpoint of an attempt.
	StopSignal syscall.Signal `json:"stop_signal"`
	// StopFallback replaces a default StopSignal that the program does not handle.
	StopFallback syscall.Signal `json:"stop_fallback"`
	// Settle is how long the files must be unchanged to count as complete.
	Settle time.Duration `json:"settle_ns"`
	Layout Layout        `json:"layout"`
}

// DefaultCheckpoint returns the settings of a template that sets none.
func DefaultCheckpoint() Checkpoint { return Config{}.checkpoint(func(string, string) {}) }

// checkpoint parses the checkpoint attributes, and passes each one's problem, or "", to check.
func (c Config) checkpoint(check func(attribute, problem string)) Checkpoint {
	signal := func(attribute, name string) syscall.Signal {
		s, known := signals[name]
		if !known {
			check(attribute, fmt.Sprintf("%q must be one of %s", name, strings.Join(slices.Sorted(maps.Keys(signals)), ", ")))
		}
		return s
	}
	s := Checkpoint{Layout: cmp.Or(Layout(c.CheckpointLayout), LayoutAuto)}
	if !slices.Contains([]Layout{LayoutAuto, LayoutPerRank, LayoutShared}, s.Layout) {
		check("checkpoint_layout", fmt.Sprintf("%q must be one of %s, %s, %s", s.Layout, LayoutAuto, LayoutPerRank, LayoutShared))
	}
	settle, problem := duration(cmp.Or(c.CheckpointSettle, "1s"), minSettle, maxSettle)
	check("checkpoint_settle", problem)
	s.Settle = settle
	s.Signal = signal("checkpoint_signal", cmp.Or(c.CheckpointSignal, "SIGUSR1"))
	s.StopSignal, s.StopFallback = s.Signal, syscall.SIGTERM
	if c.StopSignal != "" {
		s.StopSignal, s.StopFallback = signal("stop_signal", c.StopSignal), 0
	}
	return s
}

package taskconfig

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/gang"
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
	// Chosen has bit N set if the gang explicitly selects signal N, or if the template does and N is not the default.
	Chosen uint64 `json:"chosen,omitempty"`
	// Settle is how long the files must be unchanged to count as complete.
	Settle time.Duration         `json:"settle_ns"`
	Layout gang.CheckpointLayout `json:"layout"`
	// Marker matches the file that the program writes last in each save. If empty, the end of a save is inferred.
	Marker string `json:"marker,omitempty"`
	// KeepNewest omits the entries that a save has superseded.
	KeepNewest bool `json:"keep_newest,omitempty"`
	// SharedDir holds the gangs' directories on a shared file system. If empty, they are
	// local, and copied to the blob store.
	SharedDir string `json:"shared_dir,omitempty"`
}

// DefaultCheckpoint returns the settings of a template that sets none.
func DefaultCheckpoint() Checkpoint { return Config{}.checkpoint(func(string, string) {}) }

// With returns s with the options applied. They must be valid.
func (s Checkpoint) With(o gang.CheckpointOptions) Checkpoint {
	s.Chosen |= (1<<signals[o.Signal] | 1<<signals[o.StopSignal]) &^ 1
	if o.Signal != "" {
		s.Signal = signals[o.Signal]
		if s.StopFallback != 0 {
			s.StopSignal = s.Signal
		}
	}
	if o.StopSignal != "" {
		s.StopSignal = signals[o.StopSignal]
		s.StopFallback = 0
	}
	if o.Keep != "" {
		s.KeepNewest = o.Keep == gang.KeepNewest
	}
	s.Settle = cmp.Or(o.Settle, s.Settle)
	s.Layout = cmp.Or(gang.CheckpointLayout(o.Layout), s.Layout)
	s.Marker = cmp.Or(o.Marker, s.Marker)
	if s.SharedDir != "" {
		s.Layout = gang.LayoutMerged
		s.KeepNewest = false
	}
	return s
}

// checkpoint parses the checkpoint attributes, and passes each one's problem, or "", to check.
func (c Config) checkpoint(check func(attribute, problem string)) Checkpoint {
	choice := func(attribute, value string, valid []string) string {
		if value != "" && !slices.Contains(valid, value) {
			check(attribute, fmt.Sprintf("%q must be one of %s", value, strings.Join(valid, ", ")))
		}
		return value
	}
	settle, problem := duration(cmp.Or(c.CheckpointSettle, "1s"), gang.MinSettle, gang.MaxSettle)
	check("checkpoint_dir", c.sharedDirProblem())
	if _, err := gang.ParseMarker(c.CheckpointMarker); err != nil && c.CheckpointMarker != "" {
		check("checkpoint_marker", fmt.Sprintf("%q %v", c.CheckpointMarker, err))
	}
	check("checkpoint_settle", problem)
	defaults := Checkpoint{
		Signal: syscall.SIGUSR1, StopSignal: syscall.SIGUSR1, StopFallback: syscall.SIGTERM,
		Layout: gang.LayoutAuto, SharedDir: c.CheckpointDir,
	}
	s := defaults.With(gang.CheckpointOptions{
		Keep:       choice("checkpoint_keep", c.CheckpointKeep, gang.CheckpointKeeps),
		Layout:     choice("checkpoint_layout", c.CheckpointLayout, gang.CheckpointLayouts),
		Signal:     choice("checkpoint_signal", c.CheckpointSignal, gang.CheckpointSignals),
		StopSignal: choice("stop_signal", c.StopSignal, gang.CheckpointSignals),
		Settle:     settle,
		Marker:     c.CheckpointMarker,
	})
	s.Chosen &^= 1 << defaults.Signal
	return s
}

func (c Config) sharedDirProblem() string {
	switch {
	case c.CheckpointDir == "":
	case c.Protocol != ProtocolNone:
		return `requires protocol = "none"`
	case !filepath.IsAbs(c.CheckpointDir):
		return fmt.Sprintf("%q is not an absolute path", c.CheckpointDir)
	case c.CheckpointLayout != "" && c.CheckpointLayout != string(gang.LayoutMerged), c.CheckpointKeep == gang.KeepNewest:
		return "all ranks share this directory, and gangd deletes nothing from it: remove checkpoint_layout and checkpoint_keep"
	}
	return ""
}

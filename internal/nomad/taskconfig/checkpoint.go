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
	// StopFallback is sent instead of StopSignal if the program does not handle StopSignal. It is 0 if StopSignal was
	// set explicitly.
	StopFallback syscall.Signal `json:"stop_fallback"`
	// Chosen is a bit set of the signals that were selected explicitly. Bit N is set if the gang selects signal N. It
	// is also set if the template selects N, unless N is the default signal.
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
func (c Checkpoint) With(o gang.CheckpointOptions) Checkpoint {
	c.Chosen |= (1<<signals[o.Signal] | 1<<signals[o.StopSignal]) &^ 1
	if o.Signal != "" {
		c.Signal = signals[o.Signal]
		if c.StopFallback != 0 {
			c.StopSignal = c.Signal
		}
	}
	if o.StopSignal != "" {
		c.StopSignal = signals[o.StopSignal]
		c.StopFallback = 0
	}
	if o.Keep != "" {
		c.KeepNewest = o.Keep == gang.KeepNewest
	}
	c.Settle = cmp.Or(o.Settle, c.Settle)
	c.Layout = cmp.Or(gang.CheckpointLayout(o.Layout), c.Layout)
	c.Marker = cmp.Or(o.Marker, c.Marker)
	if c.SharedDir != "" {
		c.Layout = gang.LayoutMerged
		c.KeepNewest = false
	}
	return c
}

// checkpoint parses the checkpoint attributes. It reports each invalid attribute by calling check, which ignores an
// empty problem.
func (c Config) checkpoint(check func(attribute, problem string)) Checkpoint {
	choice := func(attribute, value string, valid []string) string {
		if value != "" && !slices.Contains(valid, value) {
			check(attribute, fmt.Sprintf("%q must be one of %s", value, strings.Join(valid, ", ")))
		}
		return value
	}
	settle, problem := parseDuration(cmp.Or(c.CheckpointSettle, "1s"), gang.MinSettle, gang.MaxSettle)
	check("checkpoint_dir", c.sharedDirProblem())
	if _, err := gang.ParseMarker(c.CheckpointMarker); err != nil && c.CheckpointMarker != "" {
		check("checkpoint_marker", fmt.Sprintf("%q %v", c.CheckpointMarker, err))
	}
	check("checkpoint_settle", problem)
	defaults := Checkpoint{
		Signal: syscall.SIGUSR1, StopSignal: syscall.SIGUSR1, StopFallback: syscall.SIGTERM,
		Layout: gang.LayoutAuto, SharedDir: c.CheckpointDir,
	}
	settings := defaults.With(gang.CheckpointOptions{
		Keep:       choice("checkpoint_keep", c.CheckpointKeep, gang.CheckpointKeeps),
		Layout:     choice("checkpoint_layout", c.CheckpointLayout, gang.CheckpointLayouts),
		Signal:     choice("checkpoint_signal", c.CheckpointSignal, gang.CheckpointSignals),
		StopSignal: choice("stop_signal", c.StopSignal, gang.CheckpointSignals),
		Settle:     settle,
		Marker:     c.CheckpointMarker,
	})
	settings.Chosen &^= 1 << defaults.Signal
	return settings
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

package gang

import (
	"errors"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang/saves"
)

// CheckpointLayout determines which ranks share a checkpoint directory, and which files a restore gives each rank.
type CheckpointLayout string

const (
	// LayoutAuto gives each rank its own directory, and infers from the file names which files belong to a single rank.
	LayoutAuto CheckpointLayout = "auto"
	// LayoutPerRank requires files from every rank, and restores to each rank only the files that it saved.
	LayoutPerRank CheckpointLayout = "per_rank"
	// LayoutShared gives each rank its own directory, and restores all files to every rank.
	LayoutShared CheckpointLayout = "shared"
	// LayoutMerged gives the ranks of a node one directory, and restores the same tree to every node.
	LayoutMerged CheckpointLayout = "merged"
)

// Values of a checkpoint's keep setting.
const (
	KeepAll    = "all"
	KeepNewest = "newest"
)

// Limits of the settle time, which is how long a checkpoint directory must be unchanged before its files are examined.
const (
	MinSettle = 10 * time.Millisecond
	MaxSettle = time.Minute
)

// The valid values of CheckpointOptions.
var (
	CheckpointLayouts = []string{string(LayoutAuto), string(LayoutPerRank), string(LayoutShared), string(LayoutMerged)}
	CheckpointKeeps   = []string{KeepAll, KeepNewest}
	CheckpointSignals = []string{"SIGHUP", "SIGINT", "SIGTERM", "SIGUSR1", "SIGUSR2", "none"}
)

// CheckpointOptions override the checkpoint settings of a template with protocol "none".
// A zero field keeps the template's value.
type CheckpointOptions struct {
	Signal     string        `json:"signal,omitempty"`
	StopSignal string        `json:"stop_signal,omitempty"`
	Settle     time.Duration `json:"settle_ns,omitempty"`
	Layout     string        `json:"layout,omitempty"`
	Keep       string        `json:"keep,omitempty"`
	Marker     string        `json:"marker,omitempty"`
}

// MarkerRule describes a valid marker. A marker is the file that a program writes last in each save.
const MarkerRule = "must be a relative file name such as done or step-*/done-{rank}, with no other placeholder and without the suffix .tmp, .partial, .lock or .log"

// ParseMarker returns the marker unchanged, or an error if it violates MarkerRule.
func ParseMarker(marker string) (string, error) {
	const maxBytes = 255
	_, err := path.Match(marker, "")
	if err != nil || marker == "" || len(marker) > maxBytes || path.Clean("/"+marker) != "/"+marker ||
		strings.ContainsAny(strings.ReplaceAll(marker, saves.EachRank, ""), "${}") || strings.Contains(marker, "**") ||
		slices.Contains([]string{".tmp", ".partial", ".lock", ".log"}, path.Ext(marker)) {
		return "", errors.New(MarkerRule)
	}
	return marker, nil
}

// CheckpointOptions returns the options of the gang's checkpoint block, if it has one.
func (s *Spec) CheckpointOptions() CheckpointOptions {
	if s.Checkpoint == nil {
		return CheckpointOptions{}
	}
	return s.Checkpoint.CheckpointOptions
}

package weights

import (
	"fmt"

	"github.com/gangd/gangd/internal/gang"
)

// Prefetch requests a version on nodes before any gang needs it. Repeating it has no effect,
// except to retry nodes that failed.
type Prefetch struct {
	Pin gang.Pin
	// Nodes are IDs or names. If it is empty, gangd brings the version to Count nodes, or to all if Count is 0.
	Nodes []string
	Count int
}

// Status describes which nodes have a version, and what uses it.
type Status struct {
	Digest string
	// Gangs counts the unfinished gangs that are pinned to the version, and Lanes counts its open lanes.
	Gangs, Lanes int
	// Parked counts the other lanes that have the version in host RAM.
	Parked int
	Nodes  []NodeStatus
}

// NodeStatus is the state of a version on one node.
type NodeStatus struct {
	Node, Name   string
	State        State
	Bytes, Total int64
	// Source is the name of a peer, Origin, or empty.
	Source string
	// Reason explains why the download failed, is waiting, or changed its source.
	Reason string
}

// FormatBytes renders a size for a message.
func FormatBytes(n int64) string {
	switch {
	case n >= 1<<30:
		return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
	case n >= 1<<20:
		return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
	}
	return fmt.Sprintf("%d bytes", n)
}

// FormatProgress renders a part of a size, such as "25% (1.0 GiB of 4.0 GiB)".
func FormatProgress(done, total int64) string {
	done = min(done, total)
	return fmt.Sprintf("%d%% (%s of %s)", 100*done/max(1, total), FormatBytes(done), FormatBytes(total))
}

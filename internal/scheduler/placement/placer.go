// Package placement chooses the nodes and GPUs on which a gang starts, and diagnoses why a request does not fit. It
// reads the cluster and never changes it.
//
// A leaf is a topology domain of the narrowest level. A segment is a group of members that must share a leaf. A
// domain is sufficient if it has a suitable node for every member.
package placement

import (
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Options are the settings that affect placement.
type Options struct {
	// LaneOpening is the part of a cold start spent opening a lane. It only breaks ties.
	LaneOpening time.Duration
	// FirstFit ignores topology preferences. Requirements still apply.
	FirstFit bool
}

// Placer searches one cluster. It is not safe for concurrent use.
type Placer struct {
	cluster *cluster.Cluster
	options Options
	// Buffers that searches reuse.
	candidateBuf []bool
	choices      []choice
}

// New returns a placer for a cluster.
func New(c *cluster.Cluster, o Options) *Placer {
	return &Placer{cluster: c, options: o}
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

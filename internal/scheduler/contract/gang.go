package contract

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Gang is what the engine knows of a gang that waits.
type Gang struct {
	ID gang.ID `json:"id"`
	// Seq orders gangs by their arrival; a gang that is queued again keeps it.
	Seq uint64 `json:"seq"`
	// Attempt is the number that its next start will have.
	Attempt int        `json:"attempt"`
	Spec    *gang.Spec `json:"spec,omitempty"`
	// Submitted is when it was accepted. If zero, or after the first attempt, it is the time of the Submit event.
	Submitted time.Time `json:"submitted,omitzero"`
	// Done is the run time that need not be done again, at the preferred size
	// and at speed 1.
	Done time.Duration `json:"done_ns,omitempty"`
	// Lost is the longest run time that a preemption has destroyed since the gang last saved progress.
	// The engine tracks it too, so it is needed only after a failover or a resubmission.
	Lost time.Duration `json:"lost_ns,omitempty"`
	// NotBefore ends its rest after a failure.
	NotBefore time.Time `json:"not_before,omitzero"`
	// Held gangs wait until their user releases them.
	Held bool `json:"held,omitempty"`
	// Accepted gangs are queued even where the cluster, as it is known so far,
	// could never run them.
	Accepted bool `json:"accepted,omitempty"`
	// Avoid names nodes that are taken only where the gang could not run
	// without them.
	Avoid []string `json:"avoid,omitempty"`
	// Disfavor names nodes, worst first, that are taken only if no others are free. For a node
	// that is in Avoid too, the gang waits but does not preempt.
	Disfavor []string `json:"disfavor,omitempty"`
	// Within names node sets (DefineSet). The gang is placed only on nodes that are in
	// all of them. If those are too few it waits, and blocks no other gang.
	Within []string `json:"within,omitempty"`
	// Only is the one of its sizes at which it can go on; 0 means any.
	Only int `json:"only,omitempty"`
	// Home lists, by member, the IDs of the nodes that have the files of its checkpoint. It restores
	// at once if every member starts on its node again. Upload says whether it can start elsewhere.
	// Set both in Submit. While the gang is pending, a CheckpointSet event changes them, and Done.
	Home   []string `json:"home,omitempty"`
	Upload Upload   `json:"upload,omitempty"`
	// UploadTime is the last Saved.Upload. The engine tracks it too, so it is needed only after
	// a failover or a failure.
	UploadTime time.Duration `json:"upload_ns,omitempty"`
}

// Upload says where a gang can start, given how much of its checkpoint is in the blob store.
type Upload string

const (
	// UploadDone lets the gang start anywhere. It prefers its Home.
	UploadDone Upload = ""
	// UploadAtHome lets it start only on its Home, with each member on its own node.
	UploadAtHome Upload = "at_home"
	// UploadAwaited does not let it start, because a member needs the files of another node.
	UploadAwaited Upload = "awaited"
)

// HomeNodes is Home with one entry for each node. Members that share a node are adjacent.
func (g *Gang) HomeNodes() []string { return slices.Compact(slices.Clone(g.Home)) }

// AwaitsUpload reports whether the gang can start nowhere until its upload ends.
func (g *Gang) AwaitsUpload() bool {
	return g.Upload == UploadAwaited || g.Upload == UploadAtHome && len(g.Home) == 0
}

// Suspended reports whether the gang asks for no GPUs at present. It keeps its position.
func (g *Gang) Suspended() bool { return g.Held || g.AwaitsUpload() }

// Seat is what holds GPUs: one member in one attempt of a gang.
type Seat struct {
	ID      gang.ID `json:"id"`
	Attempt int     `json:"attempt"`
	Member  int     `json:"member"`
}

// Compare orders seats by gang, attempt and member.
func (s Seat) Compare(o Seat) int {
	return cmp.Or(cmp.Compare(s.ID, o.ID), cmp.Compare(s.Attempt, o.Attempt), cmp.Compare(s.Member, o.Member))
}

// Smallest is the fewest GPUs on which a gang can run.
func Smallest(s *gang.Spec) int {
	if len(s.Elastic) > 0 {
		return s.Elastic[0].GPUs
	}
	return s.GPUs
}

// DeadlineOf is when a gang must have finished, or the zero time.
func DeadlineOf(s *gang.Spec) time.Time {
	if s.DeadlineMillis == 0 {
		return time.Time{}
	}
	return time.UnixMilli(s.DeadlineMillis)
}

// Window is a time in which nodes are out of use, known ahead: a maintenance
// window. What would run into it does not start there; from its beginning to its
// end the nodes take nothing, and are left by those that can save their state.
type Window struct {
	Name  string    `json:"name"`
	From  time.Time `json:"from"`
	Until time.Time `json:"until"`
	// Nodes are IDs. Level and Domain name all nodes of a domain, those that come
	// later too. Without either it is of the whole cluster.
	Nodes  []string `json:"nodes,omitempty"`
	Level  string   `json:"level,omitempty"`
	Domain string   `json:"domain,omitempty"`
}

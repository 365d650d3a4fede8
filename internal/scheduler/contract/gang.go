package contract

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Gang describes a pending gang to the engine.
type Gang struct {
	ID gang.ID `json:"id"`
	// Seq orders gangs by arrival. A requeued gang keeps its Seq.
	Seq uint64 `json:"seq"`
	// Attempt is the attempt number of the gang's next start.
	Attempt int        `json:"attempt"`
	Spec    *gang.Spec `json:"spec,omitempty"`
	// Submitted is when the gang was accepted. If it is zero, or after the first attempt, the engine uses the time of
	// the Submit event.
	Submitted time.Time `json:"submitted,omitzero"`
	// Done is the run time that the gang has completed and need not repeat, at the preferred size and speed 1.
	Done time.Duration `json:"done_ns,omitempty"`
	// Lost is the most run time that one preemption has destroyed since the gang last saved progress. The engine
	// tracks this value itself, so callers need to set it only after a failover or a resubmission.
	Lost time.Duration `json:"lost_ns,omitempty"`
	// NotBefore is the end of the gang's back-off after a failure.
	NotBefore time.Time `json:"not_before,omitzero"`
	// Held gangs wait until their user releases them.
	Held bool `json:"held,omitempty"`
	// Accepted is set if the gang was already admitted. It is then queued even if the nodes known so far could never run it.
	Accepted bool `json:"accepted,omitempty"`
	// Avoid lists nodes to use only if the gang could not run without them.
	Avoid []string `json:"avoid,omitempty"`
	// Disfavor lists nodes that the gang uses only if no others are free, worst first. If a free node is in both
	// Disfavor and Avoid, the gang waits for other nodes, but does not preempt to get them.
	Disfavor []string `json:"disfavor,omitempty"`
	// Within names node sets (DefineSet). The gang is placed only on nodes that are in
	// all of them. If those are too few it waits, and blocks no other gang.
	Within []string `json:"within,omitempty"`
	// Only restricts the gang to one of its sizes, in GPUs; 0 allows any size.
	Only int `json:"only,omitempty"`
	// Home lists, by member, the IDs of the nodes that have the files of the gang's checkpoint. The gang needs no
	// download if every member starts on the same node again. Upload determines whether it can start elsewhere. Set
	// both in Submit. While the gang is pending, a CheckpointSet event changes them and Done.
	Home   []string `json:"home,omitempty"`
	Upload Upload   `json:"upload,omitempty"`
	// UploadTime is the last Saved.Upload. The engine tracks this value itself, so callers need to set it only after
	// a failover or a failure.
	UploadTime time.Duration `json:"upload_ns,omitempty"`
}

// Upload is the upload state of a gang's checkpoint, which determines where the gang can start.
type Upload string

const (
	// UploadDone lets the gang start anywhere. It prefers its Home.
	UploadDone Upload = ""
	// UploadAtHome lets the gang start only on its Home, with each member on its previous node.
	UploadAtHome Upload = "at_home"
	// UploadAwaited keeps the gang from starting, because a member needs the files of another node.
	UploadAwaited Upload = "awaited"
)

// HomeNodes is Home with one entry for each node. Members that share a node are adjacent.
func (g *Gang) HomeNodes() []string { return slices.Compact(slices.Clone(g.Home)) }

// AwaitsUpload reports whether the gang can start nowhere until its upload ends.
func (g *Gang) AwaitsUpload() bool {
	return g.Upload == UploadAwaited || g.Upload == UploadAtHome && len(g.Home) == 0
}

// Suspended reports whether the gang currently requests no GPUs. It keeps its queue position.
func (g *Gang) Suspended() bool { return g.Held || g.AwaitsUpload() }

// Seat identifies a holder of GPUs: one member in one attempt of a gang.
type Seat struct {
	ID      gang.ID `json:"id"`
	Attempt int     `json:"attempt"`
	Member  int     `json:"member"`
}

// Compare orders seats by gang, attempt and member.
func (s Seat) Compare(o Seat) int {
	return cmp.Or(cmp.Compare(s.ID, o.ID), cmp.Compare(s.Attempt, o.Attempt), cmp.Compare(s.Member, o.Member))
}

// FewestGPUs returns the fewest GPUs on which a gang can run.
func FewestGPUs(s *gang.Spec) int {
	if len(s.Elastic) > 0 {
		return s.Elastic[0].GPUs
	}
	return s.GPUs
}

// DeadlineOf returns when a gang must have finished, or the zero time.
func DeadlineOf(s *gang.Spec) time.Time {
	if s.DeadlineMillis == 0 {
		return time.Time{}
	}
	return time.UnixMilli(s.DeadlineMillis)
}

// Window is a scheduled maintenance window. A gang that would overlap it does not start on its nodes. During the
// window the nodes accept no members, and gangs that can checkpoint are moved off them.
//
// A window with Tenants is a tenant window. Its nodes stay in service, reserved for those tenants, which it admits.
type Window struct {
	Name  string    `json:"name"`
	From  time.Time `json:"from"`
	Until time.Time `json:"until"`
	// Nodes lists node IDs. Level and Domain select all nodes of a domain, including nodes that join later. If
	// neither is set, the window covers the whole cluster.
	Nodes   []string `json:"nodes,omitempty"`
	Level   string   `json:"level,omitempty"`
	Domain  string   `json:"domain,omitempty"`
	Tenants []string `json:"tenants,omitempty"`
}

// CoversCluster reports whether the window applies to every node.
func (w *Window) CoversCluster() bool { return len(w.Nodes) == 0 && w.Level == "" }

// Admits reports whether the window reserves its nodes for a tenant.
func (w *Window) Admits(tenant string) bool { return slices.Contains(w.Tenants, tenant) }

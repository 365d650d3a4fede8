package gang

import (
	"slices"
	"time"
)

// SuspectNode is a node that a new gang should avoid, because other gangs like it have failed there.
type SuspectNode struct {
	// Node is Nomad's node ID.
	Node string `json:"node"`
	// Refuse makes the gang wait a few minutes for another node. Otherwise, the gang only prefers other free nodes.
	Refuse bool `json:"refuse,omitempty"`
}

// AvoidSuspect makes a new gang avoid a suspect node, as if the gang itself had failed there. s may be nil.
func (r *Record) AvoidSuspect(s *SuspectNode, now time.Time) {
	switch {
	case s == nil:
	case s.Refuse:
		r.AddNodeFailure(s.Node, Disputed, now)
	default:
		r.AddNodeFailure(s.Node, Involved, now)
	}
}

// WasOnlyChoice reports whether a gang was placed on the suspect node while it refused that node. That happens only if
// no other node could run the gang. s may be nil.
func (s *SuspectNode) WasOnlyChoice(r *Record) bool {
	if s == nil || !s.Refuse || len(r.Attempts) == 0 {
		return false
	}
	first := r.Attempts[0]
	onSuspect := slices.ContainsFunc(first.Members, func(m AttemptMember) bool { return m.Node == s.Node })
	return onSuspect && first.Decided-r.Accepted < firstRefusal.Milliseconds()
}

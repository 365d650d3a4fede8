package gang

import (
	"cmp"
	"slices"
	"time"
)

const (
	// AvoidFor is how long a gang prefers other nodes after its last failure on a node.
	AvoidFor = 30 * time.Minute
	// After repeated failures on one node, a gang refuses that node and waits for another. The refusal lasts for
	// firstRefusal, and doubles with each failure up to maxRefusal.
	firstRefusal = 2 * time.Minute
	maxRefusal   = 16 * time.Minute
)

// Suspicion is how strongly a failure implicates a node.
type Suspicion int

const (
	// Involved means that the node only took part in the attempt, or that the node's health checks will reveal any
	// lasting fault.
	Involved Suspicion = iota
	// Blamed means that the gang's member on that node failed.
	Blamed
	// Unfit means that the node could not start the gang at all.
	Unfit
	// Disputed means that the node reported an error, which an attempt on another node should confirm.
	Disputed
)

// Avoidance is a gang's recent history on one of the nodes in Record.Avoid.
type Avoidance struct {
	Node string `json:"node"`
	// Failures counts all failed attempts on the node. Blames counts the ones with a Suspicion other than Involved.
	Failures int `json:"failures,omitempty"`
	Blames   int `json:"blames,omitempty"`
	// Last is the time of the latest failure, in Unix milliseconds.
	Last int64 `json:"last_ms"`
	// Refused means that the gang does not run on this node, as long as another node could run it.
	Refused bool `json:"refused,omitempty"`
	// Unfit means that the gang cannot start on this node, so it may preempt others to get another node.
	Unfit bool `json:"unfit,omitempty"`
}

// AddNodeFailure records a failed attempt on a node.
func (r *Record) AddNodeFailure(node string, s Suspicion, now time.Time) {
	a := r.avoidanceOf(node)
	a.Failures++
	if s != Involved {
		a.Blames++
	}
	a.Last = Millis(now)
	a.Refused = s == Disputed || s != Involved && a.Blames > 1
	a.Unfit = s == Unfit
	others := slices.DeleteFunc(r.avoidances(), func(o Avoidance) bool { return o.Node == node })
	all := append(others, a)
	r.setAvoidances(all[max(0, len(all)-MaxAvoided):])
}

// DropProvisionalAvoidance removes the nodes that were added to Avoid without a call of AddNodeFailure.
func (r *Record) DropProvisionalAvoidance() { r.setAvoidances(r.Avoidance) }

// ExpireAvoidance removes the entries that are older than AvoidFor, and ends the refusals whose time is up. It
// reports whether the record changed, and whether a refusal ended.
func (r *Record) ExpireAvoidance(now time.Time) (changed, refusalEnded bool) {
	var kept []Avoidance
	for _, a := range r.avoidances() {
		age := now.Sub(time.UnixMilli(a.Last)).Abs() // the clock may have been set back
		if a.Refused && age >= min(firstRefusal<<min(max(a.Blames-2, 0), 8), maxRefusal) {
			a.Refused = false
			refusalEnded = true
		}
		if age < AvoidFor {
			kept = append(kept, a)
		}
	}
	changed = refusalEnded || len(kept) != len(r.Avoid)
	if changed {
		r.setAvoidances(kept)
	}
	return changed, refusalEnded
}

// NodePreferences returns the nodes that the gang refuses to run on, and the nodes that it prefers to avoid. Both
// lists are sorted by Blames and then by Failures, highest first. See scheduler.Gang for their effect.
func (r *Record) NodePreferences() (refused, disfavored []string) {
	all := r.avoidances()
	slices.Reverse(all)
	slices.SortStableFunc(all, func(a, b Avoidance) int {
		return cmp.Or(cmp.Compare(b.Blames, a.Blames), cmp.Compare(b.Failures, a.Failures))
	})
	for _, a := range all {
		if a.Refused {
			refused = append(refused, a.Node)
		}
		if !a.Refused || !a.Unfit {
			disfavored = append(disfavored, a.Node)
		}
	}
	return refused, disfavored
}

// avoidances returns a new slice with an entry for each node in Avoid, oldest first.
func (r *Record) avoidances() []Avoidance {
	var all []Avoidance
	for _, node := range r.Avoid {
		all = append(all, r.avoidanceOf(node))
	}
	return all
}

// avoidanceOf returns the Avoidance entry of a node in Avoid. The entry can be missing, because it is added only when
// the gang is requeued, and a failover can come first. In that case, it returns an entry that is dated to the end of
// the last attempt.
func (r *Record) avoidanceOf(node string) Avoidance {
	if i := slices.IndexFunc(r.Avoidance, func(a Avoidance) bool { return a.Node == node }); i >= 0 {
		return r.Avoidance[i]
	}
	a := Avoidance{Node: node}
	if n := len(r.Attempts); n > 0 {
		a.Last = r.Attempts[n-1].Ended
	}
	return a
}

func (r *Record) setAvoidances(all []Avoidance) {
	r.Avoid = nil
	r.Avoidance = all
	for _, a := range all {
		r.Avoid = append(r.Avoid, a.Node)
	}
}

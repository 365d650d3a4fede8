package gang

import (
	"cmp"
	"slices"
)

// maxRejected limits the length of Record.Rejected, in case a program refuses every checkpoint.
const maxRejected = MaxSaved + 1

// Rejection records that a program refused to resume from an intact checkpoint. Node is the first node on which that happened.
type Rejection struct {
	Saved
	Node string `json:"node"`
}

// Reject records that a checkpoint was refused on a node, and reports whether that confirms an earlier rejection. A
// second refusal on the same node confirms it only if the gang had no other node. After a confirmation, the gang no
// longer resumes from the checkpoint.
func (r *Record) Reject(s Saved, node string, noOtherNode bool) (confirmed bool) {
	i := slices.IndexFunc(r.Rejected, func(o Rejection) bool { return o.same(s) })
	if i < 0 {
		others := slices.SortedStableFunc(slices.Values(r.Rejected), func(a, b Rejection) int { return compareMostWorkFirst(a.Saved, b.Saved) })
		r.Rejected = append(others[:min(len(others), maxRejected-1)], Rejection{s, node})
		return false
	}
	confirmed = noOtherNode || r.Rejected[i].Node != node
	if confirmed {
		r.Saved = slices.DeleteFunc(slices.Clone(r.Saved), s.same)
	}
	return confirmed
}

func (r *Record) dropRejection(s Saved) {
	r.Rejected = slices.DeleteFunc(slices.Clone(r.Rejected), func(o Rejection) bool { return o.same(s) })
}

// CheckpointsToKeep returns the checkpoints that the next commit must not delete.
func (r *Record) CheckpointsToKeep() []Saved {
	kept := slices.Clone(r.Saved[:min(len(r.Saved), MaxSaved-1)])
	for _, o := range r.Rejected {
		kept = append(kept, o.Saved)
	}
	return kept
}

// ReinstateRejected makes a rejected checkpoint of an ended gang available to resume_from again. It selects the
// rejected checkpoint with the most work, provided that it has more work than the newest checkpoint. The newest
// checkpoint remains as the fallback. It does nothing until the gang has ended and all its checkpoints are known.
func (r *Record) ReinstateRejected() {
	if !r.State.Terminal() || r.Unlisted != 0 || len(r.Local) > 0 {
		return
	}
	best := r.NewestCheckpoint()
	for _, o := range r.Rejected {
		if o.FromGang == "" && (best == nil || compareMostWorkFirst(o.Saved, *best) < 0) {
			best = &o.Saved
		}
	}
	r.Rejected = nil
	if best != r.NewestCheckpoint() {
		r.Saved = append([]Saved{*best}, r.CheckpointsToKeep()...)
	}
}

func compareMostWorkFirst(a, b Saved) int { return cmp.Compare(b.RunMillis, a.RunMillis) }

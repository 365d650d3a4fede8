package gangs

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/nodesets"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

// Index is the read-only part of a Table: the gangs that are in Consul.
type Index struct {
	byID  map[gang.ID]*Gang
	bySeq []*Gang // sorted by Seq, which is the order of acceptance
	// live counts the gangs that have not ended, keyed by tenant. liveTotal is the sum.
	live      map[string]int
	liveTotal int
	ownSets   nodesets.Own
	damaged   []gang.ID // the sorted IDs of the gangs whose records are corrupt
	byKey     submissions
	pipelines pipelineIndex
	kept      keptGangs
	versions  requestedVersions
	// unannounced holds the gangs and arrays that have a record with Unannounced.
	unannounced map[gang.ID]bool
}

// Get returns a gang, or nil.
func (x *Index) Get(id gang.ID) *Gang { return x.byID[id] }

// All lists the gangs in order of acceptance. It is valid until the next insertion or removal.
func (x *Index) All() []*Gang { return x.bySeq }

// OfRun returns the gang whose current attempt is r, or nil.
func (x *Index) OfRun(r msg.Run) *Gang {
	if g := x.Get(r.Gang); g != nil && g.rec.Attempt == r.Attempt {
		return g
	}
	return nil
}

// ActiveOfRun returns the gang whose current attempt is r, if it is launching or running, and otherwise nil.
func (x *Index) ActiveOfRun(r msg.Run) *Gang {
	if g := x.OfRun(r); g != nil && (g.rec.State == gang.Launching || g.rec.State == gang.Running) {
		return g
	}
	return nil
}

// IsDamaged reports whether the gang with this ID has a record in Consul that could not be restored.
func (x *Index) IsDamaged(id gang.ID) bool {
	_, found := slices.BinarySearch(x.damaged, id)
	return found
}

// IsForeignLane reports whether r is a gang's current attempt, and the lane is not one of its members.
func (x *Index) IsForeignLane(l *lanes.Lane, r msg.Run) bool {
	g := x.OfRun(r)
	return g != nil && len(g.rec.Members) > 0 && !slices.ContainsFunc(g.rec.Members, func(m gang.Member) bool { return m.Lane == l.ID() })
}

// NextSeq returns the Seq for a new gang, which is now in microseconds. It is always at least gang.SeqStep above the
// previous Seq, even if the clock was set back.
func (x *Index) NextSeq(now time.Time) uint64 {
	seq := uint64(now.UnixMicro())
	if n := len(x.bySeq); n > 0 {
		seq = max(seq, x.bySeq[n-1].rec.Seq+gang.SeqStep)
	}
	return seq
}

// NonPreemptibleGPUs returns the most GPUs that a tenant's unfinished non-preemptible gangs can hold at the same time.
func (x *Index) NonPreemptibleGPUs(tenant string) (gpus int) {
	elements := make(map[gang.ID]int) // the number of elements counted so far, keyed by array
	for _, g := range x.All() {
		if !g.spec.Pinned || g.rec.Tenant != tenant || g.rec.State.Terminal() {
			continue
		}
		before := elements[g.groupID()]
		elements[g.groupID()]++
		gpus += policy.NonPreemptibleGPUs(g.spec, before+1) - policy.NonPreemptibleGPUs(g.spec, before)
	}
	return gpus
}

// StateOf returns the state of a gang, or gang.Cancelled if the gang is unknown.
func (x *Index) StateOf(id gang.ID) gang.State {
	if g := x.Get(id); g != nil {
		return g.rec.State
	}
	return gang.Cancelled
}

// Empty reports whether Consul has no gang, not even a damaged one.
func (x *Index) Empty() bool { return len(x.bySeq)+len(x.damaged) == 0 }

// Occupant implements lanes.Gangs.
func (x *Index) Occupant(id gang.ID) lanes.Gang {
	if g := x.Get(id); g != nil {
		return g
	}
	return nil
}

func (x *Index) LiveTotal() int        { return x.liveTotal }
func (x *Index) OwnSets() nodesets.Own { return x.ownSets }

// submissions indexes the gangs in Consul by idempotency key, in order of acceptance.
type submissions map[string][]*Gang

func (s submissions) add(g *Gang) {
	if key := g.SubmissionKey(); key != "" {
		s[key] = insertBySeq(s[key], g)
	}
}

func (s submissions) remove(g *Gang) {
	key := g.SubmissionKey()
	s[key] = slices.DeleteFunc(s[key], func(e *Gang) bool { return e == g })
	if len(s[key]) == 0 {
		delete(s, key)
	}
}

// Replay returns the gangs that an earlier request with the same idempotency key created, if any.
func (x *Index) Replay(specs []gang.Spec) ([]*Gang, error) {
	if len(specs) == 0 || specs[0].Submission == nil {
		return nil, nil
	}
	switch earlier := x.byKey[specs[0].Submission.Key]; {
	case len(earlier) == 0:
		return nil, nil
	case earlier[0].spec.Submission.Digest != specs[0].Submission.Digest:
		return nil, gang.ErrKeyReused
	case len(earlier) != gang.CountGangs(specs):
		return nil, fmt.Errorf("the submission was already accepted, and one of its gangs is archived: %w", gang.ErrTerminal)
	default:
		return slices.Clone(earlier), nil
	}
}

// SubmissionKey returns the idempotency key with which the gang was submitted, or "".
func (g *Gang) SubmissionKey() string {
	if g.spec == nil || g.spec.Submission == nil {
		return ""
	}
	return g.spec.Submission.Key
}

// WithKey lists the gangs of a submission, in order of acceptance.
func (x *Index) WithKey(key string) []*Gang { return x.byKey[key] }

package preemption

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

const (
	// maxExact is the largest number of candidates in a domain for which all victim sets are searched. With more
	// candidates the search is greedy.
	maxExact = 12
	// maxRepairs limits how often a search is repeated without a victim that was vetoed or turned out to be unnecessary.
	maxRepairs = 8
)

// Candidate is a run that may be stopped for another gang.
type Candidate struct {
	Run   Run
	Loss  float64 // GPU-seconds
	Draws []Draw
}

// Budget is the number of GPUs that a group of candidates may give up together.
type Budget struct{ GPUs float64 }

// Draw is the part of a budget that stopping one candidate uses. It takes GPUs from the budget From. The candidate
// may be stopped only while that budget has at least MinRemaining GPUs left.
type Draw struct {
	From               *Budget
	GPUs, MinRemaining float64
}

// victimSet is a set of candidates with their total loss.
type victimSet struct {
	runs []Candidate
	loss float64
}

// Query describes one search for victims.
type Query struct {
	Timing placement.Timing
	Size   placement.Size
	// Access determines which windows keep the preemptor off their nodes.
	Access reservation.Access
	// End is the latest time at which the preemptor would finish, in Unix nanoseconds.
	End int64
	// YieldsAt is when the preemptor would give up its GPUs to a reservation. It equals End unless the preemptor only
	// borrows the GPUs.
	YieldsAt int64
	// Domains lists the domains worth searching for a GPU model.
	Domains func(model string) []*cluster.Domain
	// Candidates lists the preemptible runs, cheapest first.
	Candidates func() []Candidate
	// Veto returns a victim that the proposed plan must not stop, or nil.
	Veto func([]Candidate, *placement.Result) Run
}

// span returns the longest time for which the preemptor would hold its GPUs.
func (q *Query) span() reservation.Span {
	return reservation.Span{From: q.Timing.Now.UnixNano(), Until: q.End}
}

// release is the resources that stopping a candidate frees on one node.
type release struct {
	*Candidate
	seat *Holding
	gpus cluster.Mask
}

// Holding is what one member occupies on its node.
type Holding struct {
	Node *cluster.Node
	GPUs cluster.Mask
	Need gang.Need
}

// Run is a running gang, as victim selection sees it.
type Run interface {
	// Started returns the start time and the arrival number, which break ties.
	Started() (time.Time, uint64)
	Placement() gang.Placement
	// Holding returns nil for a member that has released its GPUs.
	Holding(member int) *Holding
}

// Compare orders candidates by loss, and then the most recently started first.
func (c Candidate) Compare(o Candidate) int {
	if by := cmp.Compare(c.Loss, o.Loss); by != 0 {
		return by
	}
	began, seq := c.Run.Started()
	otherBegan, otherSeq := o.Run.Started()
	return cmp.Or(otherBegan.Compare(began), cmp.Compare(seq, otherSeq))
}

// better reports whether v has less loss than o, or else fewer victims, or else younger victims.
func (v *victimSet) better(o *victimSet) bool {
	if o == nil {
		return true
	}
	return cmp.Or(cmp.Compare(v.loss, o.loss), cmp.Compare(len(v.runs), len(o.runs)), -v.oldestStart().Compare(o.oldestStart())) < 0
}

// oldestStart returns the earliest start among the victims.
func (v *victimSet) oldestStart() time.Time {
	var oldest time.Time
	for _, c := range v.runs {
		if began, _ := c.Run.Started(); oldest.IsZero() || began.Before(oldest) {
			oldest = began
		}
	}
	return oldest
}

// ChooseVictims returns the victims with the least loss and the placement they free, or
// nil if no set suffices. truncated counts the searches that reached a limit.
func (sel *Selector) ChooseVictims(q *Query) (chosen []Candidate, bestPlacement *placement.Result, truncated uint64) {
	sel.truncated = 0
	var best *victimSet
	for _, model := range sel.placer.ModelsFor(q.Size.Request) {
		domains := q.Domains(model)
		if len(domains) == 0 {
			continue
		}
		releases := sel.byDomain(q.Size.Request, model, domains, q.Candidates(), q)
		for i, d := range domains {
			if v, placed := sel.cheapestIn(q, d, model, releases[i], best); placed != nil {
				best = v
				chosen = v.runs
				bestPlacement = placed
			}
		}
	}
	return chosen, bestPlacement, sel.truncated
}

// cheapestIn searches one domain for a victim set that is better than incumbent. It returns nil if there is none.
func (sel *Selector) cheapestIn(q *Query, d *cluster.Domain, model string, releases []release, incumbent *victimSet) (*victimSet, *placement.Result) {
	for range maxRepairs {
		if len(releases) == 0 {
			return nil, nil
		}
		v := sel.newSearch(q, d, model, releases).victims(incumbent)
		if v == nil || !v.better(incumbent) {
			return nil, nil
		}
		v, placed := sel.verify(q, v)
		if placed == nil || !v.better(incumbent) {
			return nil, nil
		}
		vetoed := q.Veto(v.runs, placed)
		if vetoed == nil {
			return v, placed
		}
		releases = slices.DeleteFunc(releases, func(rel release) bool { return rel.Run == vetoed })
	}
	sel.truncated++
	return nil, nil
}

// byDomain groups the resources that the candidates would free by domain, cheapest first. It skips nodes that the
// request cannot use, or whose windows rule it out. The result is valid until the next call.
func (sel *Selector) byDomain(r placement.Request, model string, domains []*cluster.Domain, all []Candidate, q *Query) [][]release {
	nodes, _ := sel.calendar.Extent()
	// positions maps the index of a domain's first node to the domain's position in domains, plus one.
	positions := slices.Grow(sel.positions[:0], nodes)[:nodes]
	clear(positions)
	out := slices.Grow(sel.releases[:0], len(domains))[:len(domains)]
	sel.positions = positions
	sel.releases = out
	for i, d := range domains {
		out[i] = out[i][:0]
		if r.Require >= 0 {
			positions[d.First()] = int32(i + 1)
		}
	}
	cutoff := sel.calendar.Cutoff(q.YieldsAt)
	for i := range all {
		for member := range all[i].Run.Placement() {
			s := all[i].Run.Holding(member)
			if s == nil || r.Parked && !s.Node.IsLane(r.Lanes(), s.GPUs) {
				continue
			}
			n := s.Node
			d := int32(0)
			if r.Require >= 0 {
				d = positions[n.Domain(r.Require).First()] - 1
			}
			if d < 0 || n.Model != model || n.MemoryMiB < r.MemoryMiB || n.Usable().Count() < r.PerNode || !r.Accepts(n, cluster.Usable) {
				continue
			}
			timeline := sel.calendar.Timeline(n)
			if gpus := s.GPUs & n.Usable() &^ timeline.ReservedBefore(cutoff); gpus != 0 && !timeline.HitsWindow(q.Access, q.span()) {
				out[d] = append(out[d], release{&all[i], s, gpus})
			}
		}
	}
	return out
}

// verify places the gang on the GPUs that the victims free, and drops the victims that the placement does not need.
func (sel *Selector) verify(q *Query, v *victimSet) (*victimSet, *placement.Result) {
	var placed *placement.Result
	for range maxRepairs {
		mark := sel.cluster.Mark()
		for _, c := range v.runs {
			sel.Vacate(c.Run)
		}
		sel.calendar.HideReserved(sel.calendar.Cutoff(q.YieldsAt))
		sel.calendar.HideWindows(q.Access, q.span())
		placed = sel.placer.Place(q.Timing, q.Size)
		sel.cluster.Rollback(mark)
		if placed == nil {
			return v, nil
		}
		needed := slices.DeleteFunc(slices.Clone(v.runs), func(c Candidate) bool { return !sel.overlaps(c.Run.Placement(), placed.Members) })
		if len(needed) == len(v.runs) {
			return v, placed
		}
		v = &victimSet{runs: needed}
		for _, c := range needed {
			v.loss += c.Loss
		}
	}
	sel.truncated++
	return v, placed
}

// Vacate frees a run's resources within a trial.
func (sel *Selector) Vacate(r Run) {
	for member := range r.Placement() {
		if s := r.Holding(member); s != nil {
			sel.cluster.Release(s.Node, s.GPUs, s.Need)
		}
	}
}

// overlaps reports whether two placements share GPUs, or share a node that may be short of CPU or memory.
func (sel *Selector) overlaps(a, b gang.Placement) bool {
	for _, m := range a {
		for _, o := range b {
			if m.Node == o.Node && (cluster.MaskOf(m.GPUs)&cluster.MaskOf(o.GPUs) != 0 || sel.cluster.Node(m.Node).Tight()) {
				return true
			}
		}
	}
	return false
}

// Cheapest returns the n cheapest candidates in order, without sorting the rest.
func Cheapest(all []Candidate, n int) []Candidate {
	best := make([]Candidate, 0, n+1)
	for _, c := range slices.Backward(all) { // Go backward, because the youngest candidates win ties and tend to be last.
		if len(best) == n && c.Compare(best[n-1]) >= 0 {
			continue
		}
		at, _ := slices.BinarySearchFunc(best, c, Candidate.Compare)
		best = slices.Insert(best, at, c)[:min(n, len(best)+1)]
	}
	return best
}

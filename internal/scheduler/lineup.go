package scheduler

import (
	"container/heap"

	"github.com/gangd/gangd/internal/gang"
)

// inOrder lists the gangs that wait in the order in which they would start, and
// tells each its place. It does so once between two events, whoever asks.
func (e *Engine) inOrder() []*waiter {
	if e.linedUp == e.decision && len(e.lineup) == len(e.waiting) {
		return e.lineup
	}
	e.lineup, e.linedUp = e.lineup[:0], e.decision
	e.round++
	o := e.newOrder()
	o.all = true
	rest := o.rest
	o.rest = nil
	for w := o.next(); w != nil; w = o.next() { // who is before others for what is owed
		e.lineup = append(e.lineup, w)
		if o.phase == byMinShare {
			o.owed = o.owed[1:]
		}
	}
	for _, t := range rest {
		for w := o.keptPlace(t); w != nil; w = o.keptPlace(t) {
			e.lineup = append(e.lineup, o.turn(w))
		}
		e.merge(t)
	}
	for i, w := range e.lineup {
		w.place = i + 1
	}
	return e.lineup
}

// merge lists those gangs of a tier that had no turn in this round, as order would
// hand them out: while none starts, nobody's share changes.
func (e *Engine) merge(t *tier) {
	var lines fronts
	for _, l := range t.lines {
		if f := (front{rest: l.All()}); f.advance(e) {
			lines = append(lines, f)
		}
	}
	heap.Init(&lines)
	for len(lines) > 0 {
		e.lineup = append(e.lineup, lines[0].first)
		if lines[0].advance(e) {
			heap.Fix(&lines, 0)
		} else {
			heap.Pop(&lines)
		}
	}
}

// front is the first gang of a line, with those behind it.
type front struct {
	first *waiter
	share float64
	rest  []*waiter
}

// advance goes on to the next gang, and reports whether there is one.
func (f *front) advance(e *Engine) bool {
	for len(f.rest) > 0 {
		f.first, f.rest = f.rest[0], f.rest[1:]
		if f.first.round != e.round {
			f.share = e.shareOf(f.first)
			return true
		}
	}
	return false
}

// fronts is a heap: the least share first, then the place.
type fronts []front

func (f fronts) Len() int      { return len(f) }
func (f fronts) Swap(i, j int) { f[i], f[j] = f[j], f[i] }
func (f fronts) Less(i, j int) bool {
	return f[i].share < f[j].share || f[i].share == f[j].share && f[i].first.Seq < f[j].first.Seq
}
func (f *fronts) Push(x any) { *f = append(*f, x.(front)) }
func (f *fronts) Pop() any {
	last := len(*f) - 1
	x := (*f)[last]
	*f = (*f)[:last]
	return x
}

// Position returns a gang's place in the queue, from 1, or 0 if it is not pending.
func (x *Explainer) Position(id gang.ID) int {
	w := x.engine.waiting[id]
	if w == nil {
		return 0
	}
	x.engine.inOrder()
	return w.place
}

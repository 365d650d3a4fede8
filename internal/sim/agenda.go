package sim

import (
	"cmp"
	"container/heap"
	"time"
)

// timerQueue holds the simulation's future events, by time. At the same instant, the timers of attempts fire first,
// so a gang that ends just as its node is lost has finished. Other ties are broken by scenario line, and then by
// insertion order.
type agenda struct {
	entries entries
	noted   int
}

type entry struct {
	at    time.Duration
	line  int // the scenario line, or 0 for timers of the simulator itself
	noted int
	do    func()
	// attempt is the attempt that the timer belongs to, or nil. generation is the attempt's generation when the timer was set.
	of   *attempt
	plan int
}

// stale reports whether the attempt's timer has since been replaced or cancelled.
func (e *entry) void() bool { return e.of != nil && e.of.plan != e.plan }

// schedule adds a timer.
func (a *agenda) note(at time.Duration, line int, do func()) {
	a.push(entry{at: at, line: line, do: do})
}

// scheduleAttempt sets an attempt's timer, replacing its previous one.
func (a *agenda) foresee(of *attempt, at time.Duration, do func()) {
	of.plan++
	a.push(entry{at: at, do: do, of: of, plan: of.plan})
}

func (a *agenda) push(e entry) {
	a.noted++
	e.noted = a.noted
	heap.Push(&a.entries, e)
}

// next returns the time of the earliest timer, and false if there is none.
func (a *agenda) next() (time.Duration, bool) {
	for len(a.entries) > 0 && a.entries[0].void() {
		heap.Pop(&a.entries)
	}
	if len(a.entries) == 0 {
		return 0, false
	}
	return a.entries[0].at, true
}

// pop removes the earliest timer and returns its function, if it is due.
func (a *agenda) pop(now time.Duration) (do func(), due bool) {
	if at, some := a.next(); !some || at > now {
		return nil, false
	}
	return heap.Pop(&a.entries).(entry).do, true
}

// timerHeap implements heap.Interface.
type entries []entry

func (e entries) Len() int      { return len(e) }
func (e entries) Swap(i, j int) { e[i], e[j] = e[j], e[i] }
func (e entries) Less(i, j int) bool {
	a, b := e[i], e[j]
	return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.line, b.line), cmp.Compare(a.noted, b.noted)) < 0
}

// Push is part of heap.Interface.
func (e *entries) Push(x any) { *e = append(*e, x.(entry)) }

// Pop is part of heap.Interface.
func (e *entries) Pop() any {
	last := (*e)[len(*e)-1]
	(*e)[len(*e)-1] = entry{}
	*e = (*e)[:len(*e)-1]
	return last
}

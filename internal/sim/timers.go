package sim

import (
	"cmp"
	"container/heap"
	"time"
)

// timerQueue holds the simulation's future events, by time. At the same instant, the timers of attempts fire first,
// so a gang that ends just as its node is lost has finished. Other ties are broken by scenario line, and then by
// insertion order.
type timerQueue struct {
	heap    timerHeap
	lastSeq int
}

type timer struct {
	at   time.Duration
	line int // the scenario line, or 0 for timers of the simulator itself
	seq  int
	do   func()
	// attempt is the attempt that the timer belongs to, or nil. generation is the attempt's generation when the timer was set.
	attempt    *attempt
	generation int
}

// stale reports whether the attempt's timer has since been replaced or cancelled.
func (e *timer) stale() bool { return e.attempt != nil && e.attempt.generation != e.generation }

// schedule adds a timer.
func (a *timerQueue) schedule(at time.Duration, line int, do func()) {
	a.push(timer{at: at, line: line, do: do})
}

// scheduleAttempt sets an attempt's timer, replacing its previous one.
func (a *timerQueue) scheduleAttempt(owner *attempt, at time.Duration, do func()) {
	owner.generation++
	a.push(timer{at: at, do: do, attempt: owner, generation: owner.generation})
}

func (a *timerQueue) push(e timer) {
	a.lastSeq++
	e.seq = a.lastSeq
	heap.Push(&a.heap, e)
}

// next returns the time of the earliest timer, and false if there is none.
func (a *timerQueue) next() (time.Duration, bool) {
	for len(a.heap) > 0 && a.heap[0].stale() {
		heap.Pop(&a.heap)
	}
	if len(a.heap) == 0 {
		return 0, false
	}
	return a.heap[0].at, true
}

// pop removes the earliest timer and returns its function, if it is due.
func (a *timerQueue) pop(now time.Duration) (do func(), due bool) {
	if at, ok := a.next(); !ok || at > now {
		return nil, false
	}
	return heap.Pop(&a.heap).(timer).do, true
}

// timerHeap implements heap.Interface.
type timerHeap []timer

func (e timerHeap) Len() int      { return len(e) }
func (e timerHeap) Swap(i, j int) { e[i], e[j] = e[j], e[i] }
func (e timerHeap) Less(i, j int) bool {
	a, b := e[i], e[j]
	return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.line, b.line), cmp.Compare(a.seq, b.seq)) < 0
}

// Push is part of heap.Interface.
func (e *timerHeap) Push(x any) { *e = append(*e, x.(timer)) }

// Pop is part of heap.Interface.
func (e *timerHeap) Pop() any {
	last := (*e)[len(*e)-1]
	(*e)[len(*e)-1] = timer{}
	*e = (*e)[:len(*e)-1]
	return last
}

package sim

import (
	"cmp"
	"container/heap"
	"time"
)

// timerQueue holds the simulation's future events, sorted by time. At the same instant, the timers of attempts fire
// first, so a gang that ends just as its node is lost has finished. Other ties are broken by scenario line, and then
// by insertion order.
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

// isStale reports whether the attempt's timer has since been replaced or cancelled.
func (t *timer) isStale() bool { return t.attempt != nil && t.attempt.generation != t.generation }

// schedule adds a timer.
func (q *timerQueue) schedule(at time.Duration, line int, do func()) {
	q.push(timer{at: at, line: line, do: do})
}

// scheduleAttempt sets an attempt's timer, replacing its previous one.
func (q *timerQueue) scheduleAttempt(owner *attempt, at time.Duration, do func()) {
	owner.generation++
	q.push(timer{at: at, do: do, attempt: owner, generation: owner.generation})
}

func (q *timerQueue) push(t timer) {
	q.lastSeq++
	t.seq = q.lastSeq
	heap.Push(&q.heap, t)
}

// next returns the time of the earliest timer, and false if there is none.
func (q *timerQueue) next() (time.Duration, bool) {
	for len(q.heap) > 0 && q.heap[0].isStale() {
		heap.Pop(&q.heap)
	}
	if len(q.heap) == 0 {
		return 0, false
	}
	return q.heap[0].at, true
}

// pop removes the earliest timer and returns its function, if it is due.
func (q *timerQueue) pop(now time.Duration) (do func(), due bool) {
	if at, ok := q.next(); !ok || at > now {
		return nil, false
	}
	return heap.Pop(&q.heap).(timer).do, true
}

// timerHeap implements heap.Interface.
type timerHeap []timer

func (h timerHeap) Len() int      { return len(h) }
func (h timerHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h timerHeap) Less(i, j int) bool {
	a, b := h[i], h[j]
	return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.line, b.line), cmp.Compare(a.seq, b.seq)) < 0
}

// Push is part of heap.Interface.
func (h *timerHeap) Push(x any) { *h = append(*h, x.(timer)) }

// Pop is part of heap.Interface.
func (h *timerHeap) Pop() any {
	last := (*h)[len(*h)-1]
	(*h)[len(*h)-1] = timer{}
	*h = (*h)[:len(*h)-1]
	return last
}

// Package priority orders the videos that wait for a decoder or the classifier, by tier and deadline.
package priority

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sort"
	"sync"
	"time"
)

// Rank determines a video's position in every validation queue. It is unrelated to the ranks of a gang.
type Rank struct {
	// Tier is the priority of the video's tier. Higher values go first.
	Tier int
	// Deadline is in Unix milliseconds, or 0 for none.
	Deadline int64
	// Seq is the order of acceptance.
	Seq uint64
}

func byUrgency(a, b Rank) int {
	return cmp.Or(cmp.Compare(b.Tier, a.Tier), cmp.Compare(cmp.Or(a.Deadline, math.MaxInt64), cmp.Or(b.Deadline, math.MaxInt64)))
}

func byRank(a, b Rank) int { return cmp.Or(byUrgency(a, b), cmp.Compare(a.Seq, b.Seq)) }

// Semaphore is a counting semaphore that admits its waiters in order of rank. The zero value is ready to use.
//
// Invariant: holders and waiters are sorted by rank, and no waiter is admitted while another of a better rank waits.
type Semaphore struct {
	// Overcommit makes a waiter count only the holders that are at least as urgent as itself. An urgent video then
	// never waits for a long video of a lower tier. Each tier can have at most twice the limit of holders.
	Overcommit bool

	mu               sync.Mutex
	limit            int
	holders, waiters []*ticket // sorted by Rank
	meanHoldTime     time.Duration
}

// ticket represents one holder or waiter. admitted is closed when it gets its slot.
type ticket struct {
	Rank
	size     int
	admitted chan struct{}
}

// countAhead returns the number of sorted tickets that come before r or tie with it.
func countAhead(tickets []*ticket, r Rank, order func(a, b Rank) int) int {
	return sort.Search(len(tickets), func(i int) bool { return order(tickets[i].Rank, r) > 0 })
}

// Acquire sets the number of slots to limit, and waits for a slot.
func (s *Semaphore) Acquire(ctx context.Context, r Rank, limit int) (release func(), err error) {
	return s.AcquireLarge(ctx, r, limit, 1)
}

// AcquireLarge is like Acquire, for work that is size times as large as usual. While it waits, each current holder
// counts as size slots.
func (s *Semaphore) AcquireLarge(ctx context.Context, r Rank, limit, size int) (release func(), err error) {
	t := &ticket{r, size, make(chan struct{})}
	s.mu.Lock()
	s.limit = limit
	s.waiters = slices.Insert(s.waiters, countAhead(s.waiters, r, byRank), t)
	s.admit()
	s.mu.Unlock()
	select {
	case <-t.admitted:
		start := time.Now()
		return func() { s.release(t, time.Since(start)) }, nil
	case <-ctx.Done():
		s.release(t, 0)
		return nil, ctx.Err()
	}
}

func (s *Semaphore) release(t *ticket, held time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.Index(s.holders, t); i >= 0 {
		s.holders = slices.Delete(s.holders, i, i+1)
	} else if i := slices.Index(s.waiters, t); i >= 0 {
		s.waiters = slices.Delete(s.waiters, i, i+1)
	}
	if held > 0 {
		s.meanHoldTime = MovingAverage(s.meanHoldTime, held)
	}
	s.admit()
}

func (s *Semaphore) admit() {
	for len(s.waiters) > 0 && s.occupiedSlots(s.waiters[0].Rank)*s.waiters[0].size < s.limit {
		t := s.waiters[0]
		s.waiters = s.waiters[1:]
		s.holders = slices.Insert(s.holders, countAhead(s.holders, t.Rank, byRank), t)
		close(t.admitted)
	}
}

// occupiedSlots returns the number of slots that are unavailable to r.
func (s *Semaphore) occupiedSlots(r Rank) int {
	if !s.Overcommit {
		return len(s.holders)
	}
	return max(countAhead(s.holders, r, byUrgency), countAhead(s.holders, Rank{Tier: r.Tier}, byUrgency)-s.limit)
}

// Backlog returns how many holders and other waiters are ahead of r, and its expected wait.
func (s *Semaphore) Backlog(r Rank) (int, time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, _ := slices.BinarySearchFunc(s.waiters, r, func(t *ticket, r Rank) int { return byRank(t.Rank, r) })
	n += s.occupiedSlots(r)
	return n, s.meanHoldTime * time.Duration(max(0, n+1-s.limit)) / time.Duration(max(1, s.limit))
}

// MovingAverage adds a sample to an exponential moving average. A mean of 0 stands for no samples yet.
func MovingAverage[T ~int64 | ~float64](mean, sample T) T {
	return sample + (cmp.Or(mean, sample)-sample)*3/4
}

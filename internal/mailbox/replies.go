package mailbox

import (
	"fmt"
	"math"
	"sync"

	"github.com/gangd/gangd/internal/gang"
)

// Replies matches answers with those who wait for them.
type Replies struct {
	limit int

	mu      sync.Mutex
	next    int
	waiting map[int]chan any
	closed  bool
}

// NewReplies makes room for so many who wait.
func NewReplies(limit int) *Replies { return &Replies{limit: limit, waiting: make(map[int]chan any)} }

// Expect makes room for an answer. Its errors wrap gang.ErrOverloaded, or gang.ErrNotLeading once
// all were abandoned.
func (r *Replies) Expect() (int, <-chan any, error) { return r.expect(r.limit) }

// ExpectAnyway is Expect for those whom no number of others is to keep waiting: something else
// bounds them.
func (r *Replies) ExpectAnyway() (int, <-chan any, error) { return r.expect(math.MaxInt) }

func (r *Replies) expect(limit int) (int, <-chan any, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return 0, nil, gang.ErrNotLeading
	}
	if len(r.waiting) >= limit {
		return 0, nil, fmt.Errorf("limit of %d pending requests reached: %w", limit, gang.ErrOverloaded)
	}
	r.next++
	c := make(chan any, 1)
	r.waiting[r.next] = c
	return r.next, c, nil
}

// Give hands an answer over, if somebody still waits for it.
func (r *Replies) Give(reply int, value any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c := r.waiting[reply]; c != nil {
		c <- value
		delete(r.waiting, reply)
	}
}

// Drop is for who no longer waits.
func (r *Replies) Drop(reply int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.waiting, reply)
}

// Abandon answers all who wait, and takes no more.
func (r *Replies) Abandon(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	for reply, c := range r.waiting {
		c <- err
		delete(r.waiting, reply)
	}
}

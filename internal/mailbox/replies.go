package mailbox

import (
	"fmt"
	"math"
	"sync"

	"github.com/gangd/gangd/internal/gang"
)

// Replies routes an event loop's replies to the requests that wait for them. Each pending request has an ID, and
// receives at most one reply. It is safe for concurrent use.
type Replies struct {
	limit int

	mu      sync.Mutex
	next    int
	waiting map[int]chan any
	closed  bool
}

// NewReplies returns a Replies that allows up to limit pending requests.
func NewReplies(limit int) *Replies { return &Replies{limit: limit, waiting: make(map[int]chan any)} }

// Expect registers a pending request, and returns its ID and the channel for its reply. Its error wraps
// gang.ErrOverloaded at the limit, or gang.ErrNotLeading after Close.
func (r *Replies) Expect() (int, <-chan any, error) { return r.expect(r.limit) }

// ExpectUnlimited is like Expect, but ignores the limit. It is for requests that other requests must not crowd out,
// and whose number is limited elsewhere.
func (r *Replies) ExpectUnlimited() (int, <-chan any, error) { return r.expect(math.MaxInt) }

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

// Deliver sends the reply to a request, if that request is still pending.
func (r *Replies) Deliver(id int, value any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c := r.waiting[id]; c != nil {
		c <- value
		delete(r.waiting, id)
	}
}

// Drop removes a pending request whose caller has stopped waiting.
func (r *Replies) Drop(id int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.waiting, id)
}

// Close replies to all pending requests with err, and rejects new requests.
func (r *Replies) Close(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	for id, c := range r.waiting {
		c <- err
		delete(r.waiting, id)
	}
}

package api

import (
	"fmt"
	"net/http"

	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth/connlimit"
	"github.com/gangd/gangd/internal/gang"
)

// limitConcurrency answers 429 beyond limit concurrent requests, or a quarter of that from one tenant.
func limitConcurrency(limit int, serve rest.Handler) rest.Handler {
	slots := newRequestSlots(limit)
	return func(w http.ResponseWriter, r *http.Request) error {
		return slots.use(r, func() error { return serve(w, r) })
	}
}

// requestSlots is the limit of limitConcurrency, for a handler that needs it for only a part of its work.
type requestSlots struct {
	limit     int
	all, each *connlimit.Counter
}

func newRequestSlots(limit int) requestSlots {
	return requestSlots{limit: limit, all: connlimit.New(limit), each: connlimit.New(limit / 4)}
}

// use calls work if a slot is free.
func (s requestSlots) use(r *http.Request, work func() error) error {
	if tenant := rest.InfoOf(r).Caller.Tenant; tenant != "" {
		if !s.each.Acquire(tenant) {
			return fmt.Errorf("a tenant may have %d such requests in progress: %w", s.limit/4, gang.ErrOverloaded)
		}
		defer s.each.Release(tenant)
	}
	if !s.all.Acquire("") {
		return fmt.Errorf("%d such requests are in progress: %w", s.limit, gang.ErrOverloaded)
	}
	defer s.all.Release("")
	return work()
}

package api

import (
	"fmt"
	"net/http"

	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth/connlimit"
	"github.com/gangd/gangd/internal/gang"
)

// limitConcurrency wraps a handler so that it responds with 429 beyond limit concurrent requests. One tenant may use
// a quarter of the limit.
func limitConcurrency(limit int, serve rest.Handler) rest.Handler {
	slots := newRequestSlots(limit)
	return func(w http.ResponseWriter, r *http.Request) error {
		return slots.run(r, func() error { return serve(w, r) })
	}
}

// requestSlots counts concurrent requests, in total and for each tenant. Handlers use it directly, instead of
// limitConcurrency, if only a part of their work needs the limit.
type requestSlots struct {
	limit            int
	total, perTenant *connlimit.Counter
}

func newRequestSlots(limit int) requestSlots {
	return requestSlots{limit: limit, total: connlimit.New(limit), perTenant: connlimit.New(limit / 4)}
}

// run calls work in a free slot. If there is none, it returns an error that wraps gang.ErrOverloaded.
func (s requestSlots) run(r *http.Request, work func() error) error {
	if tenant := rest.InfoOf(r).Caller.Tenant; tenant != "" {
		if !s.perTenant.Acquire(tenant) {
			return fmt.Errorf("a tenant may have %d such requests in progress: %w", s.limit/4, gang.ErrOverloaded)
		}
		defer s.perTenant.Release(tenant)
	}
	if !s.total.Acquire("") {
		return fmt.Errorf("%d such requests are in progress: %w", s.limit, gang.ErrOverloaded)
	}
	defer s.total.Release("")
	return work()
}

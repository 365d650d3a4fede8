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
	all, each := connlimit.New(limit), connlimit.New(limit/4)
	return func(w http.ResponseWriter, r *http.Request) error {
		if tenant := rest.VisitOf(r).Who.Tenant; tenant != "" {
			if !each.Take(tenant) {
				return fmt.Errorf("a tenant may have %d such requests in progress: %w", limit/4, gang.ErrOverloaded)
			}
			defer each.Give(tenant)
		}
		if !all.Take("") {
			return fmt.Errorf("%d such requests are in progress: %w", limit, gang.ErrOverloaded)
		}
		defer all.Give("")
		return serve(w, r)
	}
}

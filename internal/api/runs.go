package api

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

const (
	maxDeletions = 8
	// parallelDeletions is how many deletions of one request run concurrently, so that they share Consul transactions.
	parallelDeletions = 20
)

// Runs manages the stored data of ended gangs.
type Runs interface {
	// Delete removes a gang with all its data. Unless tenant is empty, another tenant's gang is not found.
	// The error wraps gang.ErrNotFound or gang.ErrInUse, or is a *gang.RefusedError, unless a retry may help.
	Delete(ctx context.Context, id gang.ID, tenant string) error
	// StoredBytes returns the size of each tenant's data.
	StoredBytes(ctx context.Context) (map[string]int64, error)
}

func (s *Server) deleteGangs(w http.ResponseWriter, r *http.Request) error {
	var body client.DeleteRequest
	if err := rest.ReadJSON(r, &body, `{"ids": ["ID", ...]}`); err != nil {
		return err
	}
	if err := checkIDs(body.IDs, client.MaxDeleteIDs); err != nil {
		return err
	}
	info := rest.InfoOf(r)
	results := make([]client.DeleteResult, len(body.IDs))
	var group errgroup.Group
	group.SetLimit(parallelDeletions)
	for i, id := range body.IDs {
		group.Go(func() (err error) {
			results[i], err = s.deleteGang(r.Context(), id, s.confinedTenant(r))
			return err
		})
	}
	err := group.Wait()
	for _, result := range results {
		if result.Deleted {
			info.ChangedIDs = append(info.ChangedIDs, result.ID)
		}
	}
	if err != nil {
		return err
	}
	rest.WriteJSON(w, http.StatusOK, client.DeleteResults{Results: results})
	return nil
}

// deleteGang deletes one gang of a bulk request. A gang that is missing, in use or refused is reported in the result.
// An error means that the whole request should be repeated.
func (s *Server) deleteGang(ctx context.Context, id, tenant string) (client.DeleteResult, error) {
	err := s.runs.Delete(ctx, gang.ID(id), tenant)
	switch {
	case err == nil:
		return client.DeleteResult{ID: id, Deleted: true}, nil
	case errors.Is(err, gang.ErrNotFound): // a fixed message, so that hidden and missing gangs look alike
		return client.DeleteResult{ID: id, Code: client.CodeNotFound, Error: gang.ErrNotFound.Error()}, nil
	case errors.Is(err, gang.ErrInUse):
		return client.DeleteResult{ID: id, Code: client.CodeNotCompleted, Error: err.Error()}, nil
	case errors.As(err, new(*gang.RefusedError)):
		return client.DeleteResult{ID: id, Code: client.CodeRefused, Error: err.Error()}, nil
	}
	return client.DeleteResult{}, runsProblem("delete the gangs", err)
}

// confinedTenant returns the only tenant whose gangs the caller may see, or "" if it sees all.
func (s *Server) confinedTenant(r *http.Request) string {
	q, _ := s.queueFor(r).(tenantQueue)
	return q.tenant
}

// runsProblem returns the response to an error from Runs. An error without a more specific cause is attributed to the
// blob store.
func runsProblem(what string, err error) error {
	if problemOf(err).Code == client.CodeInternal {
		return storeProblem(what, err)
	}
	return err
}

func (s *Server) getStorageUsage(w http.ResponseWriter, r *http.Request) error {
	if err := checkKnownParameters(r.URL.Query(), "tenant"); err != nil {
		return err
	}
	q := ganginfo.UsageQuery{Filter: gang.UsageKey{Tenant: r.URL.Query().Get("tenant")}}
	if tenant := s.confinedTenant(r); tenant != "" {
		if err := confineUsage(&q, tenant); err != nil {
			return err
		}
	}
	stored, err := s.runs.StoredBytes(r.Context())
	if err != nil {
		return runsProblem("measure stored data", err)
	}
	out := client.StorageUsage{Tenants: []client.StoredBytes{}}
	for _, tenant := range slices.Sorted(maps.Keys(stored)) {
		if q.Filter.Tenant == "" || q.Filter.Tenant == tenant {
			out.Tenants = append(out.Tenants, client.StoredBytes{Tenant: tenant, Bytes: stored[tenant]})
		}
	}
	rest.WriteJSON(w, http.StatusOK, out)
	return nil
}

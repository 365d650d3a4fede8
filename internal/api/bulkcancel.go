package api

import (
	"context"
	"net/http"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
)

const (
	maxBulkCancels = 8
	// parallelCancels is how many cancellations of one request run concurrently, so that they share Consul transactions.
	parallelCancels = 16
)

func (s *Server) cancelMany(w http.ResponseWriter, r *http.Request) error {
	var body client.CancelRequest
	if err := rest.ReadJSON(r, &body, `{"ids": ["ID", ...]}`); err != nil {
		return err
	}
	if err := checkIDs(body.IDs, client.MaxCancelIDs); err != nil {
		return err
	}
	results := make([]client.CancelResult, len(body.IDs))
	queue := s.queueFor(r)
	group, ctx := errgroup.WithContext(r.Context())
	group.SetLimit(parallelCancels)
	for i, id := range body.IDs {
		group.Go(func() (err error) {
			results[i], err = cancelOne(ctx, queue, id)
			return err
		})
	}
	err := group.Wait()
	for _, result := range results {
		if result.State != "" {
			rest.InfoOf(r).ChangedIDs = append(rest.InfoOf(r).ChangedIDs, result.ID)
		}
	}
	if err != nil {
		return err
	}
	rest.WriteJSON(w, http.StatusOK, client.CancelResults{Results: results})
	return nil
}

// cancelOne cancels one gang of a bulk request. A gang that is missing or has ended is reported in the result. An
// error means that the whole request should be repeated.
func cancelOne(ctx context.Context, queue Queue, id string) (client.CancelResult, error) {
	g, err := queue.Gang(ctx, gang.ID(id))
	switch {
	case err != nil, isCancelRequested(g):
	case g.State.Terminal():
		return client.CancelResult{ID: id, Code: client.CodeEnded, Error: "has already " + string(g.State)}, nil
	default:
		g, err = queue.Cancel(ctx, g.ID)
	}
	if err == nil {
		return client.CancelResult{ID: id, State: client.State(g.State)}, nil
	}
	if p := problemOf(err); p.Code == client.CodeEnded || p.Code == client.CodeNotFound {
		return client.CancelResult{ID: id, Code: p.Code, Error: p.Message}, nil
	}
	return client.CancelResult{}, err
}

// checkIDs validates the gangs that a request's body lists.
func checkIDs(ids []string, limit int) error {
	if len(ids) == 0 || len(ids) > limit {
		return rest.Invalid("ids", "ids must list 1 to %d gangs, got %d", limit, len(ids))
	}
	for _, id := range ids {
		if _, err := gang.ParseID(id); err != nil {
			return rest.Invalid("ids", "%v", err)
		}
	}
	return nil
}

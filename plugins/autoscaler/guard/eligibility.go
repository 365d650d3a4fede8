package guard

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/nomad/api"
)

const (
	// removalWait is longer than the policies' drain deadline, drainWait and the removal of a machine together.
	removalWait     = 20 * time.Minute
	restoreAttempts = 10
)

// drainHandler forwards drain requests, and later makes a drained node eligible again if it was not removed. If the
// guard refuses one node, the Autoscaler keeps that node's whole batch, but never makes those nodes eligible again
// itself.
type drainHandler struct {
	nomad   *api.Client
	forward http.Handler
}

func (h drainHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	query := queryOf(r)
	node, _, err := h.nomad.Nodes().Info(r.PathValue("id"), query.WithContext(r.Context()))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	h.forward.ServeHTTP(w, r)
	if node.SchedulingEligibility == api.NodeSchedulingEligible {
		h.restoreLater(node.ID, query, removalWait, restoreAttempts)
	}
}

func (h drainHandler) restoreLater(id string, query *api.QueryOptions, wait time.Duration, attempts int) {
	time.AfterFunc(wait, func() {
		again, err := h.restore(id, query)
		response, _ := errors.AsType[api.UnexpectedResponseError](err)
		switch {
		case again:
			h.restoreLater(id, query, time.Minute, attempts)
		case err == nil || response.StatusCode() == http.StatusNotFound:
		case attempts > 1:
			h.restoreLater(id, query, removalWait, attempts-1)
		default:
			hclog.Default().Warn("failed to make a node that was not removed eligible again", "node_id", id, "error", err)
		}
	})
}

// restore makes a node that the Autoscaler drained eligible again. It returns again = true if it is too early for
// that, for example after another drain.
func (h drainHandler) restore(id string, query *api.QueryOptions) (again bool, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), checkTimeout)
	defer cancel()
	node, _, err := h.nomad.Nodes().Info(id, query.WithContext(ctx))
	if err != nil || node.SchedulingEligibility == api.NodeSchedulingEligible || node.LastDrain == nil || node.LastDrain.Meta["drained_by"] != "nomad-autoscaler" {
		return false, err
	}
	byOperator := func(e *api.NodeEvent) bool {
		return strings.Contains(e.Message, "marked as ineligible") && e.Timestamp.After(node.LastDrain.UpdatedAt)
	}
	if slices.ContainsFunc(node.Events, byOperator) {
		return false, nil
	}
	if node.DrainStrategy != nil || time.Since(node.LastDrain.UpdatedAt) < removalWait {
		return true, nil
	}
	write := &api.WriteOptions{AuthToken: query.AuthToken, Region: query.Region}
	_, err = h.nomad.Nodes().ToggleEligibility(id, true, write.WithContext(ctx))
	return false, err
}

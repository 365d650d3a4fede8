package guard

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/internal/retry"
)

const (
	// attributeDelay is longer than a driver's new attribute takes to reach Nomad's servers. Clients batch attribute
	// updates for up to 10 s, and retry within 30 s.
	attributeDelay = 45 * time.Second
	// reconnectWait is how long a node with lost allocations is kept after its client has reconnected. It also gives
	// the client time to stop those allocations.
	reconnectWait = 3 * time.Minute
	// drainWait limits how long one request waits for a drained node's uploads, because the node's pool cannot grow meanwhile.
	drainWait         = 2 * time.Minute
	drainPollInterval = 2 * time.Second
	checkTimeout      = 5 * time.Second
)

// allocationsHandler lists a node's allocations. It fails the request if the list would let the Autoscaler remove the
// node too early.
type allocationsHandler struct{ nomad *api.Client }

func (h allocationsHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	query := queryOf(r)
	blocking := query.WithContext(r.Context())
	blocking.WaitIndex, _ = strconv.ParseUint(r.FormValue("index"), 10, 64) // the first request has no index
	node := r.PathValue("id")
	draining := r.Form.Has("stale") // only the Autoscaler's drain monitor sends the stale parameter
	allocations, meta, err := h.nomad.Nodes().Allocations(node, blocking)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	if !slices.ContainsFunc(allocations, func(a *api.Allocation) bool { return blocksRemoval(a, draining) }) {
		for began := time.Now(); ; {
			err = h.checkRemovable(r.Context(), node, allocations, query)
			if err == nil || !draining || time.Since(began) >= drainWait || retry.Sleep(r.Context(), drainPollInterval) != nil {
				break
			}
		}
	}
	if err != nil {
		http.Error(w, fmt.Sprintf("gangd keeps node %s for now: %v", node, err), http.StatusConflict)
		return
	}
	w.Header().Set("X-Nomad-Index", strconv.FormatUint(meta.LastIndex, 10))
	w.Header().Set("X-Nomad-LastContact", "0")
	_ = json.NewEncoder(w).Encode(allocations) // the client detects a truncated response
}

// blocksRemoval reports whether this allocation alone keeps the Autoscaler from removing its node, so that the guard
// need not check for uploads.
func blocksRemoval(a *api.Allocation, draining bool) bool {
	if draining {
		return mayBeLane(a) && (a.ClientStatus == api.AllocClientStatusPending || a.ClientStatus == api.AllocClientStatusRunning)
	}
	return mayBeLane(a) && !a.ClientTerminalStatus() && !a.ServerTerminalStatus()
}

func mayBeLane(a *api.Allocation) bool {
	return a.Job != nil && a.Job.Type != nil && *a.Job.Type != api.JobTypeSystem
}

// checkRemovable returns an error unless the node has a current report that it has nothing to upload.
func (h allocationsHandler) checkRemovable(ctx context.Context, id string, allocations []*api.Allocation, query *api.QueryOptions) error {
	for _, a := range allocations {
		if mayBeLane(a) && (a.ClientStatus == api.AllocClientStatusRunning || time.Since(time.Unix(0, a.ModifyTime)) < attributeDelay) {
			return fmt.Errorf("allocation %s is ending, and may leave files to upload", a.ID)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	// The servers forward this request to the client, so it shows that the client is reachable. The node's status
	// does not, because it stays ready for a while after a disconnect.
	if _, err := h.nomad.Nodes().Stats(id, query.WithContext(ctx)); err != nil {
		return fmt.Errorf("it does not respond, and may have files to upload: %w", err)
	}
	node, _, err := h.nomad.Nodes().Info(id, query.WithContext(ctx))
	lost := func(a *api.Allocation) bool {
		return a.ClientStatus == api.AllocClientStatusLost || a.ClientStatus == api.AllocClientStatusUnknown
	}
	reconnected := func(e *api.NodeEvent) bool {
		return e.Subsystem == api.NodeEventSubsystemCluster && time.Since(e.Timestamp) < reconnectWait
	}
	switch {
	case err != nil:
	case node.Attributes[taskconfig.UploadingAttribute] == "true":
		return errors.New("it has partial output or logs to upload")
	case slices.ContainsFunc(allocations, lost) && slices.ContainsFunc(node.Events, reconnected):
		return errors.New("it has just reconnected, and its lost allocations may leave files to upload")
	case slices.ContainsFunc(allocations, mayBeLane) && (node.Drivers["gang"] == nil || !node.Drivers["gang"].Healthy):
		return errors.New("its gang driver is not running, so its allocations may have left files to upload")
	}
	return err
}

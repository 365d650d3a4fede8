package guard

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

const (
	// selectionDelay exceeds the time from a query to the selection of nodes. An action waits up to two minutes for its turn.
	selectionDelay = 150 * time.Second
	prepareTimeout = 30 * time.Second
	// drainDeadline is that of the shipped policies.
	drainDeadline = 15 * time.Minute
)

var errOrdersPending = errors.New("waiting for ordered nodes, which would join without protection; if they are overdue, withdraw the orders at the cloud")

// PrepareShrink stands in for the proxy. It fails unless every node that a target could select within selectionDelay
// is empty, ineligible and without uploads. gangd's leader gives the other nodes an allocation for that time.
func PrepareShrink(nomad *api.Client, pool client.PoolStatus) error {
	if awaitsNodes(pool) {
		return errOrdersPending
	}
	ctx, cancel := context.WithTimeout(context.Background(), prepareTimeout)
	defer cancel()
	query := new(api.QueryOptions).WithContext(ctx)
	nodes, err := unprotectedNodes(nomad, pool, query)
	if err != nil {
		return err
	}
	var eligible, down []*api.NodeListStub
	surplus := min(pool.Draining, pool.Ready+pool.Pending+pool.Draining+pool.Unavailable-pool.Wanted)
	for _, n := range nodes {
		switch {
		case n.Status == api.NodeStatusDown && n.SchedulingEligibility == api.NodeSchedulingEligible:
			down = append(down, n) // it must take no work if it returns
		case n.Status != api.NodeStatusReady:
		case n.SchedulingEligibility == api.NodeSchedulingEligible:
			eligible = append(eligible, n)
		case forScaleIn(n.LastDrain):
			surplus--
		}
	}
	if len(eligible) > max(surplus, 0) {
		return fmt.Errorf("waiting for gangd to start job %s on all nodes that stay, which normally takes up to six minutes", taskconfig.ProtectJobPrefix+pool.Name)
	}
	for _, n := range nodes {
		if err := checkUnprotected(nomad, n, query); err != nil {
			return fmt.Errorf("node %s: %w", n.Name, err)
		}
	}
	for _, n := range slices.Concat(down, eligible) {
		drain := &api.DrainOptions{DrainSpec: &api.DrainSpec{Deadline: drainDeadline, IgnoreSystemJobs: true}, Meta: map[string]string{drainedBy: byPlugin}}
		drainHandler{nomad: nomad}.restoreLater(n.ID, new(api.QueryOptions), removalWait, restoreAttempts)
		if _, err := nomad.Nodes().UpdateDrainOpts(n.ID, drain, new(api.WriteOptions).WithContext(ctx)); err != nil {
			return fmt.Errorf("drain node %s: %w", n.Name, err)
		}
		if err := checkUnprotected(nomad, n, query); err != nil { // it could take work until now
			return fmt.Errorf("node %s: %w", n.Name, err)
		}
	}
	return nil
}

// awaitsNodes reports whether a node could join and take work. Overdue orders outside the wanted count get none.
func awaitsNodes(pool client.PoolStatus) bool {
	abandoned := pool.Wanted <= pool.Ready && pool.Wanted < pool.Max
	return pool.Pending > pool.Overdue || pool.Pending > 0 && pool.Ready+pool.Draining > 0 && !abandoned
}

func unprotectedNodes(nomad *api.Client, pool client.PoolStatus, query *api.QueryOptions) ([]*api.NodeListStub, error) {
	nodes, _, err := nomad.Nodes().List(query)
	if err != nil {
		return nil, err
	}
	nodes = slices.DeleteFunc(nodes, func(n *api.NodeListStub) bool { return n.NodeClass != pool.NodeClass })
	if len(nodes) < pool.Ready+pool.Draining {
		return nil, fmt.Errorf("only %d of its nodes are registered at %s, which is normal just after a removal", len(nodes), nomad.Address())
	}
	ofJob := &api.QueryOptions{Namespace: api.AllNamespacesNamespace, Filter: fmt.Sprintf("JobID == %q", taskconfig.ProtectJobPrefix+pool.Name)}
	allocations, _, err := nomad.Allocations().List(ofJob.WithContext(query.Context()))
	protected := make(map[string]bool)
	for _, a := range allocations {
		left := taskconfig.ProtectFor - time.Since(time.Unix(0, a.CreateTime))
		if left > selectionDelay && a.DesiredStatus == api.AllocDesiredStatusRun && a.ClientStatus == api.AllocClientStatusRunning {
			protected[a.NodeID] = true
		}
	}
	return slices.DeleteFunc(nodes, func(n *api.NodeListStub) bool {
		return protected[n.ID] && !n.Drain || pool.Spot && n.Status == api.NodeStatusDown && terminated(nomad, n.ID, query)
	}), err
}

// terminated reports whether a node that is down had a spot notice whose deadline has passed. Without one, it may only be cut off.
func terminated(nomad *api.Client, id string, query *api.QueryOptions) bool {
	node, _, err := nomad.Nodes().Info(id, query)
	if err != nil {
		return false
	}
	at, _ := strconv.ParseInt(node.Attributes[taskconfig.GoneAtAttribute], 10, 64)
	return at > 0 && time.Now().Unix() > at
}

func checkUnprotected(nomad *api.Client, n *api.NodeListStub, query *api.QueryOptions) error {
	allocations, _, err := nomad.Nodes().Allocations(n.ID, query)
	if err != nil {
		return err
	}
	if n.Status == api.NodeStatusDown {
		node, _, err := nomad.Nodes().Info(n.ID, query)
		lost := func(a *api.Allocation) bool {
			return mayBeLane(a) && (a.ClientStatus == api.AllocClientStatusLost || !a.ClientTerminalStatus())
		}
		if err == nil && (node.Attributes[taskconfig.UploadingAttribute] == "true" || slices.ContainsFunc(allocations, lost)) {
			return errors.New("it is down, and may return with files to upload; if it is gone, remove its machine from the group, lowering its size, and then purge it")
		}
		return err
	}
	if n.Status != api.NodeStatusReady {
		return fmt.Errorf("it is %s", n.Status)
	}
	if slices.ContainsFunc(allocations, func(a *api.Allocation) bool { return keepsNode(a, true) }) {
		return errors.New("it has allocations, which may end at any time")
	}
	// Nomad does not complete a drain when a sysbatch allocation ends.
	if slices.ContainsFunc(allocations, func(a *api.Allocation) bool {
		return strings.HasPrefix(a.JobID, taskconfig.ProtectJobPrefix) && !a.ClientTerminalStatus()
	}) {
		return fmt.Errorf("its protection has yet to end, which normally takes up to %.0f minutes", taskconfig.ProtectFor.Minutes())
	}
	return allocationsHandler{nomad}.checkRemovable(query.Context(), n.ID, allocations, query)
}

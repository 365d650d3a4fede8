package leader

import (
	"context"
	"errors"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/view"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/history"
	"github.com/gangd/gangd/internal/retry"
)

// OverBudget describes the budget that a tenant has used up, or returns "".
func (l *Loop) OverBudget(ctx context.Context, tenant string) (string, error) {
	if !l.coreConfig().Policy.HasBudgets() {
		return "", nil
	}
	return readCore(ctx, l, func(v coordinator.View) string { return v.OverBudget(tenant) })
}

// Windows lists the scheduled maintenance windows by start time.
func (l *Loop) Windows(ctx context.Context) ([]ganginfo.WindowStatus, error) {
	return readCore(ctx, l, coordinator.View.Windows)
}

// Quarantines lists the quarantined GPUs, newest first.
func (l *Loop) Quarantines(ctx context.Context) ([]ganginfo.QuarantineStatus, error) {
	return readCore(ctx, l, coordinator.View.Quarantines)
}

// Explain returns a gang with its expected start and end.
func (l *Loop) Explain(ctx context.Context, id gang.ID) (ganginfo.Explanation, error) {
	found, err := readCore(ctx, l, func(v coordinator.View) *ganginfo.Explanation { return v.Explain(id) })
	switch {
	case err != nil:
		return ganginfo.Explanation{}, err
	case found == nil:
		g, err := l.findArchived(ctx, id)
		return ganginfo.Explanation{Status: g}, err
	}
	return *found, nil
}

// References returns the objects in the blob store that the gangs in Consul still need.
func (l *Loop) References(ctx context.Context) (ganginfo.References, error) {
	return readCore(ctx, l, coordinator.View.References)
}

// Shares returns each tenant's share of the cluster.
func (l *Loop) Shares(ctx context.Context) (client.Shares, error) {
	return readCore(ctx, l, coordinator.View.Shares)
}

// readCore runs a query against the core on behalf of a user, and returns the result once the state is durable.
func readCore[T any](ctx context.Context, l *Loop, read func(coordinator.View) T) (T, error) {
	return readCoreAs(ctx, l, (*term).reserveReply, read)
}

func readCoreAs[T any](ctx context.Context, l *Loop, reserveReply func(*term) (int, <-chan any, error), read func(coordinator.View) T) (T, error) {
	var zero T
	t := l.leading()
	if t == nil {
		return zero, gang.ErrNotLeading
	}
	reply, answer, err := reserveReply(t)
	if err != nil {
		return zero, err
	}
	defer t.replies.Drop(reply)
	select {
	case t.queries <- query{func(v coordinator.View) any { return read(v) }, reply}:
	case <-ctx.Done():
		return zero, ctx.Err()
	case <-t.ctx.Done():
		return zero, gang.ErrNotLeading
	}
	value, err := await(ctx, t.ctx.Done(), answer)
	if err != nil {
		return zero, err
	}
	return value.(T), nil
}

// Gang returns one gang, with its specification.
func (l *Loop) Gang(ctx context.Context, id gang.ID) (ganginfo.Status, error) {
	found, err := readCore(ctx, l, func(v coordinator.View) *ganginfo.Status { return v.Gang(id) })
	switch {
	case err != nil:
		return ganginfo.Status{}, err
	case found == nil:
		return l.findArchived(ctx, id)
	}
	return *found, nil
}

// Statuses returns the statuses of the given gangs, without specifications. It omits unknown and archived gangs.
func (l *Loop) Statuses(ctx context.Context, ids []gang.ID) ([]ganginfo.Status, error) {
	return readCore(ctx, l, func(v coordinator.View) []ganginfo.Status { return v.Statuses(ids) })
}

// Gangs lists the gangs that match a selection: live gangs in order of acceptance, then ended gangs, newest first.
// total also counts the matches beyond the limit.
func (l *Loop) Gangs(ctx context.Context, want ganginfo.Selection) (gangs []ganginfo.Status, total int, err error) {
	found, err := readCore(ctx, l, func(v coordinator.View) view.Listing { return v.List(want) })
	return found.Gangs, found.Total, err
}

// Owners returns the tenant of each of the given gangs. It omits unknown gangs.
func (l *Loop) Owners(ctx context.Context, ids map[gang.ID]bool) (map[gang.ID]string, error) {
	return readCore(ctx, l, func(v coordinator.View) map[gang.ID]string { return v.Owners(ids) })
}

// Nodes returns the nodes in the order in which they were first seen: all, or only those with these names or IDs.
func (l *Loop) Nodes(ctx context.Context, only ...string) ([]client.NodeStatus, error) {
	nodes, err := readCore(ctx, l, func(v coordinator.View) []client.NodeStatus { return v.Nodes(only...) })
	for i := range nodes {
		for _, g := range nodes[i].GPUs {
			if age, known := l.cfg.Nodes.Heard(g.UUID); known {
				nodes[i].HeartbeatAgeMillis = age.Milliseconds()
				break
			}
		}
	}
	return nodes, err
}

// CheckOwnership returns an error if the lane, or any of the GPUs, is known to belong to a different node. node is a
// name or a Nomad node ID. An agent that does not lead returns nil: it knows no owners, and acts on no reports.
func (l *Loop) CheckOwnership(ctx context.Context, node string, lane gang.LaneID, uuids []string) error {
	mismatch, err := readCoreAs(ctx, l, (*term).reserveNodeReply, func(v coordinator.View) string { return v.NotOwned(node, lane, uuids) })
	switch {
	case errors.Is(err, gang.ErrNotLeading):
		return nil
	case err != nil:
		return err
	case mismatch != "":
		return errors.New(mismatch)
	}
	return nil
}

// Overview summarizes all gangs. It occupies the loop in proportion to their number, so callers cache it.
func (l *Loop) Overview(ctx context.Context) (ganginfo.Overview, error) {
	return readCore(ctx, l, coordinator.View.Overview)
}

// Conditions lists the ongoing problems that only the leader can see.
func (l *Loop) Conditions(ctx context.Context) ([]ganginfo.Condition, error) {
	return readCore(ctx, l, coordinator.View.Conditions)
}

// Usage reports charged GPU time.
func (l *Loop) Usage(ctx context.Context, q ganginfo.UsageQuery) (ganginfo.UsageReport, error) {
	snapshot, err := readCore(ctx, l, coordinator.View.Usage)
	if err != nil {
		return ganginfo.UsageReport{}, err
	}
	return snapshot.Report(q)
}

// Finished returns the finished gangs that are still in Consul.
func (l *Loop) Finished(ctx context.Context) ([]ganginfo.Status, error) {
	return readCore(ctx, l, coordinator.View.Finished)
}

// Unfinished returns the gangs that have not ended.
func (l *Loop) Unfinished(ctx context.Context) ([]ganginfo.Status, error) {
	return readCore(ctx, l, coordinator.View.Unfinished)
}

// Setup returns the nodes, the policy and the learned times.
func (l *Loop) Setup(ctx context.Context) (history.Setup, error) {
	return readCore(ctx, l, coordinator.View.Setup)
}

// WeightsStatus returns the nodes that hold a version, and what uses it.
func (l *Loop) WeightsStatus(ctx context.Context, digest string) (weights.Status, error) {
	return readCore(ctx, l, func(v coordinator.View) weights.Status { return v.Weights(digest) })
}

// Tokens lists the stored tokens, without their hashes.
func (l *Loop) Tokens(ctx context.Context) ([]auth.Token, error) {
	return readCore(ctx, l, coordinator.View.Tokens)
}

// Credentials lists the tokens and node certificates that expire.
func (l *Loop) Credentials(ctx context.Context) ([]auth.Credential, error) {
	return readCore(ctx, l, coordinator.View.Credentials)
}

// Warmth counts the lanes in the rollout of a model, given as NAME@VERSION.
func (l *Loop) Warmth(ctx context.Context, model string) (catalog.Warmth, error) {
	return readCore(ctx, l, func(v coordinator.View) catalog.Warmth { return v.Warmth(model) })
}

// RolloutResults returns how the gangs of a rollout have ended, by digest. It omits the gangs of videos.
func (l *Loop) RolloutResults(ctx context.Context, model string, started int64) (map[string]catalog.Results, error) {
	return readCore(ctx, l, func(v coordinator.View) map[string]catalog.Results { return v.RolloutResults(model, started) })
}

const reconnectPoll = 100 * time.Millisecond

// Census returns the leader's inventory, or an error if this agent no longer holds the lock.
// After a failover it first waits, for a bounded time, until the nodes have reconnected.
func (l *Loop) Census(ctx context.Context) (coordinator.Census, error) {
	for {
		reconnecting, err := readCore(ctx, l, coordinator.View.Reconnecting)
		if err != nil {
			return coordinator.Census{}, err
		}
		if !reconnecting {
			return readCore(ctx, l, coordinator.View.Census)
		}
		if err := retry.Sleep(ctx, reconnectPoll); err != nil {
			return coordinator.Census{}, err
		}
	}
}

// poolsAnswer is the result of Pools. It is a distinct type, so that the writer confirms the leader lock before it
// sends the value. A deposed leader could otherwise resize a pool.
type poolsAnswer struct {
	pools client.Pools
	err   error
}

// Pools returns the capacity plan once it is durable.
func (l *Loop) Pools(ctx context.Context) (client.Pools, error) {
	answer, err := readCore(ctx, l, func(v coordinator.View) (a poolsAnswer) {
		a.pools, a.err = v.Pools()
		return a
	})
	if err != nil {
		return client.Pools{}, err
	}
	return answer.pools, answer.err
}

package nomad

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/nomad/feasibility"
	"github.com/gangd/gangd/internal/retry"
)

const (
	// blockedListInterval is the minimum time between two requests for the list of blocked evaluations.
	blockedListInterval = 3 * time.Second
	// maxBlockedJobs limits how many blocked evaluations are examined, highest priority first.
	maxBlockedJobs = 100
)

// BlockedGroup is a task group of an ordinary job that Nomad cannot place.
type BlockedGroup struct {
	Namespace, Job string
	// Count is the number of queued allocations. Need and Devices are per allocation.
	Count        int
	Need         gang.Need
	Devices      []feasibility.Device
	Requirements feasibility.Requirements
	// Exhausted is true if some node qualified, but lacked free resources.
	Exhausted bool
}

// JobsBlocked is an event that replaces the list of blocked groups. The list is empty at the start of a watch.
type JobsBlocked struct{ Groups []BlockedGroup }

func (JobsBlocked) event() {}

// blockedWatcher lists blocked jobs in the background, after evaluations of ordinary
// jobs change and periodically.
type blockedWatcher struct {
	changed chan struct{}
	lists   chan JobsBlocked
}

func (c *Client) watchBlocked(ctx context.Context) *blockedWatcher {
	w := &blockedWatcher{changed: make(chan struct{}, 1), lists: make(chan JobsBlocked)}
	go func() {
		for hadBlocked := false; retry.Sleep(ctx, blockedListInterval) == nil; {
			groups, err := c.blockedGroups(ctx)
			if err != nil && ctx.Err() == nil {
				c.log.Warn("failed to list blocked jobs; will retry", "error", err)
			}
			if err == nil && (hadBlocked || len(groups) > 0) {
				select {
				case w.lists <- JobsBlocked{groups}:
					hadBlocked = len(groups) > 0
				case <-ctx.Done():
				}
			}
			select {
			case <-w.changed:
			case <-time.After(reconcileInterval):
			case <-ctx.Done():
			}
		}
	}()
	return w
}

func (w *blockedWatcher) observe(b batch) {
	if slices.ContainsFunc(b.Events, func(e rawEvent) bool { return e.Topic == topicEvaluation && !isLaneEvent(e) }) {
		mailbox.Notify(w.changed)
	}
}

func (c *Client) blockedGroups(ctx context.Context) (groups []BlockedGroup, err error) {
	opts, cancel := queryOptions(ctx, listTimeout)
	defer cancel()
	// The status parameter is much cheaper for Nomad than a filter expression.
	opts.Namespace = c.trackedNamespace()
	opts.Params = map[string]string{"status": evaluationBlocked}
	evaluations, _, err := c.api.Evaluations().List(opts)
	if err != nil {
		return nil, fmt.Errorf("list blocked evaluations: %w", err)
	}
	evaluations = slices.DeleteFunc(evaluations, func(e *api.Evaluation) bool {
		_, _, lane := LaneOf(e.JobID)
		return lane && e.Namespace == c.namespace
	})
	slices.SortStableFunc(evaluations, func(a, b *api.Evaluation) int { return cmp.Compare(b.Priority, a.Priority) })
	for _, e := range evaluations[:min(len(evaluations), maxBlockedJobs)] {
		found, err := c.blockedGroupsOf(ctx, e)
		if err != nil && !isNotFound(err) {
			return nil, fmt.Errorf("read blocked job %s: %w", e.JobID, err)
		}
		groups = append(groups, found...)
	}
	return groups, nil
}

// blockedGroupsOf returns the task groups that a blocked evaluation failed to place. It returns none if the job was stopped.
func (c *Client) blockedGroupsOf(ctx context.Context, e *api.Evaluation) (groups []BlockedGroup, err error) {
	opts, cancel := queryOptions(ctx, requestTimeout)
	defer cancel()
	opts.Namespace = e.Namespace
	job, _, err := c.api.Jobs().Info(e.JobID, opts)
	if err != nil || value(job.Stop) {
		return nil, err
	}
	// Take the number of queued allocations from the job's summary. The evaluation's own counts can be stale, because
	// they do not change when it blocks again.
	summary, _, err := c.api.Jobs().Summary(e.JobID, opts)
	if err != nil {
		return nil, err
	}
	for _, group := range job.TaskGroups {
		metric := e.FailedTGAllocs[value(group.Name)]
		if metric == nil {
			continue
		}
		b := blockedGroup(job, group)
		b.Count = summary.Summary[value(group.Name)].Queued
		b.Exhausted = metric.NodesExhausted > 0
		if e.NodeID != "" { // a system job has one evaluation per node
			b.Count = 1
			b.constrainNode("=", e.NodeID)
		} else if err := c.excludeOwnHosts(&b, opts); err != nil {
			return nil, err
		}
		groups = append(groups, b)
	}
	return groups, nil
}

func blockedGroup(job *api.Job, group *api.TaskGroup) BlockedGroup {
	b := BlockedGroup{Namespace: value(job.Namespace), Job: value(job.ID), Requirements: requirements(job, group)}
	for _, task := range group.Tasks {
		n := needOf(task.Resources)
		b.Need.CPUMHz += n.CPUMHz
		b.Need.Cores += n.Cores
		b.Need.MemoryMiB += n.MemoryMiB
		for _, d := range value(task.Resources).Devices {
			b.Devices = append(b.Devices, feasibility.Device{Name: d.Name, Count: int(value(d.Count))})
		}
	}
	return b
}

func (b *BlockedGroup) constrainNode(operator, id string) {
	b.Requirements.Constraints = append(b.Requirements.Constraints, feasibility.Constraint{Attribute: "${node.unique.id}", Operator: operator, Value: id})
}

// excludeOwnHosts applies a distinct_hosts constraint by excluding the nodes on which the job already runs.
func (c *Client) excludeOwnHosts(b *BlockedGroup, opts *api.QueryOptions) error {
	if !slices.ContainsFunc(b.Requirements.Constraints, func(c feasibility.Constraint) bool {
		return c.Operator == api.ConstraintDistinctHosts && c.Value != "false"
	}) {
		return nil
	}
	allocations, _, err := c.api.Jobs().Allocations(b.Job, false, opts)
	for _, a := range allocations {
		if !(Allocation{ClientStatus: a.ClientStatus}).Ended() {
			b.constrainNode("!=", a.NodeID)
		}
	}
	return err
}

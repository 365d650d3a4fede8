package nomad

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
)

// OpenedLane identifies the Nomad jobs of a lane that OpenLane opened.
type OpenedLane struct {
	// Job is the ID of the pinned parent, and Child is the ID of the dispatched job.
	Job, Child string
	// TemplateVersion is the version of the template from which the lane was created.
	TemplateVersion uint64
	// Existed is true if an earlier call had already registered the parent.
	Existed bool
}

// OpenLane registers the lane's pinned parent from the requested version of the template, and dispatches it once. It
// is idempotent: it completes the work of an earlier call, even if the template has changed since.
//
// The error wraps ErrNoTemplate if the template is missing, ErrTemplateVersion if only the requested version is gone,
// and a *TemplateError if the template is invalid. After any other error, the call may be retried.
func (c *Client) OpenLane(ctx context.Context, req LaneRequest) (OpenedLane, error) {
	if err := req.validate(); err != nil {
		return OpenedLane{}, err
	}
	opened, err := c.openLane(ctx, req)
	if err != nil {
		return OpenedLane{}, fmt.Errorf("open lane %s: %w", req.Lane, err)
	}
	return opened, nil
}

func (c *Client) openLane(ctx context.Context, req LaneRequest) (opened OpenedLane, err error) {
	opened.Job = req.jobID()
	err = c.createParent(ctx, req, &opened)
	if err != nil {
		// The parent may already exist, or Nomad's response may have been lost.
		err = c.findParent(ctx, &opened, err)
	}
	if err == nil && opened.Existed {
		opened.Child, err = c.adoptChild(ctx, opened.Job)
	}
	if err == nil && opened.Child == "" {
		opened.Child, err = c.dispatch(ctx, opened.Job, req)
	}
	return opened, err
}

// createParent registers the lane's pinned parent. It fails if the parent exists.
func (c *Client) createParent(ctx context.Context, req LaneRequest, opened *OpenedLane) error {
	template, err := c.readTemplate(ctx, req.Template, req.TemplateVersion)
	if err != nil {
		return err
	}
	opened.TemplateVersion = value(template.JobModifyIndex)
	parent, err := pinTemplate(template, req)
	if err != nil {
		return err
	}
	addUIBlock(parent, req, c.agentURL)
	if _, shared := c.sharedNodes.Load(req.Node); shared {
		pinShared(parent.TaskGroups[0].Tasks[0], req.UUIDs)
	}
	err = c.registerPinned(ctx, parent, func() error { return c.registerLane(ctx, parent) })
	if err != nil {
		return fmt.Errorf("register job %s: %w", opened.Job, c.wrapVolumeDenial(ctx, parent, err))
	}
	return nil
}

// findParent looks for the parent after createParent failed with cause. It fills in opened if the parent exists, and
// returns cause if it does not.
func (c *Client) findParent(ctx context.Context, opened *OpenedLane, cause error) error {
	found, exists, err := c.readJob(ctx, opened.Job)
	if err != nil || !exists {
		return errors.Join(cause, err)
	}
	if value(found.Stop) {
		return fmt.Errorf("register job %s: it exists and was stopped: purge it", opened.Job)
	}
	opened.Existed = true
	opened.TemplateVersion, err = strconv.ParseUint(found.Meta[metaVersion], 10, 64)
	if err != nil {
		return fmt.Errorf("read job %s: its meta %s: %w", opened.Job, metaVersion, err)
	}
	return nil
}

// readJob reads a job from Nomad. A missing job is not an error.
func (c *Client) readJob(ctx context.Context, jobID string) (job *api.Job, exists bool, err error) {
	opts, cancel := queryOptions(ctx, requestTimeout)
	defer cancel()
	job, _, err = c.api.Jobs().Info(jobID, opts)
	if isNotFound(err) {
		return nil, false, nil
	}
	return job, err == nil, err
}

// adoptChild returns the child that an earlier call dispatched, or "" if there is none. It ensures that the child has
// an evaluation: Nomad 1.6 writes the child before its evaluation, and may have crashed between the two writes.
func (c *Client) adoptChild(ctx context.Context, parentID string) (string, error) {
	children, err := c.children(ctx, parentID)
	if err != nil || len(children) == 0 {
		return "", err
	}
	child := children[0]
	opts, cancel := queryOptions(ctx, requestTimeout)
	defer cancel()
	evaluations, _, err := c.api.Jobs().Evaluations(child, opts)
	if err != nil {
		return "", fmt.Errorf("list evaluations of job %s: %w", child, err)
	}
	if len(evaluations) > 0 {
		return child, nil
	}
	c.log.Warn("requested a missing evaluation for a dispatched lane", "job", child)
	return child, c.evaluate(ctx, child)
}

func (c *Client) evaluate(ctx context.Context, jobID string) error {
	opts, cancel := writeOptions(ctx)
	defer cancel()
	if _, _, err := c.api.Jobs().EvaluateWithOpts(jobID, api.EvalOptions{}, opts); err != nil {
		return fmt.Errorf("evaluate job %s: %w", jobID, err)
	}
	return nil
}

// children returns the IDs of the jobs that were dispatched from a parent and are not stopped, oldest first. The
// parent need not exist anymore.
func (c *Client) children(ctx context.Context, parentID string) ([]string, error) {
	var ids []string
	_, err := listPages(ctx, api.QueryOptions{Prefix: parentID + childSeparator, Filter: notStopped}, func(opts *api.QueryOptions) (*api.QueryMeta, error) {
		stubs, meta, err := c.api.Jobs().List(opts)
		for _, stub := range stubs {
			ids = append(ids, stub.ID)
		}
		return meta, err
	})
	if err != nil {
		return nil, fmt.Errorf("list jobs dispatched from %s: %w", parentID, err)
	}
	return ids, nil
}

func (c *Client) dispatch(ctx context.Context, parentID string, req LaneRequest) (string, error) {
	opts, cancel := writeOptions(ctx)
	defer cancel()
	opts.IdempotencyToken = string(req.Lane)
	meta := map[string]string{MetaLane: string(req.Lane)}
	response, _, err := c.api.Jobs().DispatchOpts(&api.DispatchOptions{JobID: parentID, Meta: meta}, opts)
	if err != nil {
		return "", fmt.Errorf("dispatch job %s: %w", parentID, err)
	}
	if response.EvalID == "" {
		return response.DispatchedJobID, c.refuseIfClosed(ctx, parentID, response.DispatchedJobID)
	}
	return response.DispatchedJobID, nil
}

// refuseIfClosed checks a child that existed before the dispatch. If the child was stopped, the lane is closed, and
// the caller is a deposed leader that has just registered the parent again. It then purges the parent and returns an
// error.
func (c *Client) refuseIfClosed(ctx context.Context, parentID, childID string) error {
	opts, cancel := queryOptions(ctx, requestTimeout)
	defer cancel()
	child, _, err := c.api.Jobs().Info(childID, opts)
	if err != nil {
		return fmt.Errorf("read previously dispatched job %s: %w", childID, err)
	}
	if child.Stop == nil || !*child.Stop {
		return nil
	}
	purgeErr := c.deregister(ctx, parentID, true)
	return errors.Join(fmt.Errorf("job %s was already stopped: the lane is closed", childID), purgeErr)
}

// PurgeLane purges the pinned parent and stops its children. It succeeds if they do not exist.
//
// The children and their allocations stay in Nomad until garbage collection, so that operators can read their logs.
// They are not purged because, since 1.6.6 and 1.7.3, Nomad deletes a purged job's allocations without an event for
// their end (github.com/hashicorp/nomad/pull/19609).
func (c *Client) PurgeLane(ctx context.Context, parentID string) error {
	if !strings.HasPrefix(parentID, gang.LanePrefix) || strings.Contains(parentID, childSeparator) {
		return fmt.Errorf("purge job %q: not the parent job of a lane", parentID)
	}
	// Purge the parent first, so that it cannot be dispatched again.
	if err := c.deregister(ctx, parentID, true); err != nil {
		return err
	}
	children, err := c.children(ctx, parentID)
	if err != nil {
		return err
	}
	for _, child := range children {
		if err := c.deregister(ctx, child, false); err != nil {
			return err
		}
	}
	return nil
}

func (c *Client) deregister(ctx context.Context, jobID string, purge bool) error {
	opts, cancel := writeOptions(ctx)
	defer cancel()
	_, _, err := c.api.Jobs().DeregisterOpts(jobID, &api.DeregisterOptions{Purge: purge, NoShutdownDelay: true}, opts)
	if err != nil && !isNotFound(err) {
		return fmt.Errorf("stop job %s: %w", jobID, err)
	}
	return nil
}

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

// Opened is a lane that Nomad has.
type Opened struct {
	// Job is the pinned parent, Child the job that was dispatched.
	Job, Child string
	// TemplateVersion is the template's, as of which the lane was made.
	TemplateVersion uint64
	// Existed tells that an earlier call had opened it.
	Existed bool
}

// OpenLane makes the lane's pinned parent from the ordered version of the
// template and dispatches it, once: what an earlier call did, however far it
// came, is found and completed, whatever became of the template since. The
// error wraps ErrNoTemplate, or is a *TemplateError, where the template is at
// fault, and wraps ErrTemplateVersion where only that version of it is gone. A
// call that fails otherwise may be made again.
func (c *Client) OpenLane(ctx context.Context, o LaneOrder) (Opened, error) {
	if err := o.validate(); err != nil {
		return Opened{}, err
	}
	opened, err := c.openLane(ctx, o)
	if err != nil {
		return Opened{}, fmt.Errorf("open lane %s: %w", o.Lane, err)
	}
	return opened, nil
}

func (c *Client) openLane(ctx context.Context, o LaneOrder) (opened Opened, err error) {
	opened.Job = o.job()
	err = c.create(ctx, o, &opened)
	if err != nil {
		// It may exist, or the answer may have been lost on its way.
		err = c.find(ctx, &opened, err)
	}
	if err == nil && opened.Existed {
		opened.Child, err = c.adoptChild(ctx, opened.Job)
	}
	if err == nil && opened.Child == "" {
		opened.Child, err = c.dispatch(ctx, opened.Job, o)
	}
	return opened, err
}

// create registers a parent that is not there yet.
func (c *Client) create(ctx context.Context, o LaneOrder, opened *Opened) error {
	template, err := c.template(ctx, o.Template, o.TemplateVersion)
	if err != nil {
		return err
	}
	opened.TemplateVersion = value(template.JobModifyIndex)
	parent, err := pinned(template, o)
	if err != nil {
		return err
	}
	describe(parent, o, c.agentURL)
	if _, shared := c.sharedNodes.Load(o.Node); shared {
		pinShared(parent.TaskGroups[0].Tasks[0], o.UUIDs)
	}
	if err := c.registerLane(ctx, parent); err != nil {
		return fmt.Errorf("register job %s: %w", opened.Job, c.blameVolumes(ctx, parent, err))
	}
	return nil
}

// find notes the parent that is there although it could not be created, for the
// cause, which it returns where there is none.
func (c *Client) find(ctx context.Context, opened *Opened, cause error) error {
	found, exists, err := c.info(ctx, opened.Job)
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

func (c *Client) info(ctx context.Context, jobID string) (job *api.Job, exists bool, err error) {
	opts, cancel := query(ctx, requestTimeout)
	defer cancel()
	job, _, err = c.api.Jobs().Info(jobID, opts)
	if isNotFound(err) {
		return nil, false, nil
	}
	return job, err == nil, err
}

// adoptChild finds the child that an earlier call dispatched and sees to it
// that it is evaluated: Nomad 1.6 writes the child before its evaluation, and
// may have died between the two. It returns "" if there is no child.
func (c *Client) adoptChild(ctx context.Context, parentID string) (string, error) {
	children, err := c.children(ctx, parentID)
	if err != nil || len(children) == 0 {
		return "", err
	}
	child := children[0]
	opts, cancel := query(ctx, requestTimeout)
	defer cancel()
	evaluations, _, err := c.api.Jobs().Evaluations(child, opts)
	if err != nil {
		return "", fmt.Errorf("list evaluations of job %s: %w", child, err)
	}
	if len(evaluations) > 0 {
		return child, nil
	}
	c.log.Warn("requested a missing evaluation for a dispatched lane", "job", child)
	wopts, cancel := write(ctx)
	defer cancel()
	if _, _, err := c.api.Jobs().EvaluateWithOpts(child, api.EvalOptions{}, wopts); err != nil {
		return "", fmt.Errorf("evaluate job %s: %w", child, err)
	}
	return child, nil
}

// children lists the IDs of the jobs that were dispatched from a parent, whether
// or not that is still there, and were not stopped, oldest first.
func (c *Client) children(ctx context.Context, parentID string) ([]string, error) {
	var ids []string
	_, err := pages(ctx, api.QueryOptions{Prefix: parentID + childMark, Filter: notStopped}, func(opts *api.QueryOptions) (*api.QueryMeta, error) {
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

func (c *Client) dispatch(ctx context.Context, parentID string, o LaneOrder) (string, error) {
	opts, cancel := write(ctx)
	defer cancel()
	opts.IdempotencyToken = string(o.Lane)
	meta := map[string]string{MetaLane: string(o.Lane)}
	response, _, err := c.api.Jobs().DispatchOpts(&api.DispatchOptions{JobID: parentID, Meta: meta}, opts)
	if err != nil {
		return "", fmt.Errorf("dispatch job %s: %w", parentID, err)
	}
	if response.EvalID == "" {
		return response.DispatchedJobID, c.refuseOver(ctx, parentID, response.DispatchedJobID)
	}
	return response.DispatchedJobID, nil
}

// refuseOver looks at a child that was there already. Where that was stopped the
// lane is over: who opens it was deposed meanwhile, and has made its parent anew.
func (c *Client) refuseOver(ctx context.Context, parentID, childID string) error {
	opts, cancel := query(ctx, requestTimeout)
	defer cancel()
	child, _, err := c.api.Jobs().Info(childID, opts)
	if err != nil {
		return fmt.Errorf("read previously dispatched job %s: %w", childID, err)
	}
	if child.Stop == nil || !*child.Stop {
		return nil
	}
	return errors.Join(fmt.Errorf("job %s was already stopped: the lane is closed", childID), c.deregister(ctx, parentID, true))
}

// PurgeLane removes the pinned parent, and stops what was dispatched from it.
// Absence is success.
//
// What was dispatched stays in Nomad until that collects its garbage, and with it
// its allocation, which operators read logs of: since 1.6.6 and 1.7.3 Nomad removes
// both with a job that is purged, and tells nobody that the allocation ended
// (github.com/hashicorp/nomad/pull/19609).
func (c *Client) PurgeLane(ctx context.Context, parentID string) error {
	if !strings.HasPrefix(parentID, gang.LanePrefix) || strings.Contains(parentID, childMark) {
		return fmt.Errorf("purge job %q: not the parent job of a lane", parentID)
	}
	// The parent goes first: then nobody can dispatch it again.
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
	opts, cancel := write(ctx)
	defer cancel()
	_, _, err := c.api.Jobs().DeregisterOpts(jobID, &api.DeregisterOptions{Purge: purge, NoShutdownDelay: true}, opts)
	if err != nil && !isNotFound(err) {
		return fmt.Errorf("stop job %s: %w", jobID, err)
	}
	return nil
}

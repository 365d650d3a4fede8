package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/handle"
)

// clockSkew is how far Nomad's clock may be ahead of gangd's. The search of the archive for a job's gang starts that
// long before the job's submission.
const clockSkew = time.Hour

// attachment connects a handle's allocation, which Nomad has confirmed to exist, to its gang. The gang is unset until
// it has been found or submitted.
type attachment struct {
	namespace, job, nodeID, nodeName string
	since                            time.Time

	mu sync.Mutex
	attachmentState
}

type attachmentState struct {
	gang, tenant string
	state        client.State
	lastQuery    time.Time
	logsStalled  bool
	// moveReason is why the service asked Nomad to replace the allocation. moveError is why that request failed.
	moveReason, moveError string
}

// update changes the state, and returns a copy.
func (a *attachment) update(change func(*attachmentState)) attachmentState {
	a.mu.Lock()
	defer a.mu.Unlock()
	change(&a.attachmentState)
	return a.attachmentState
}

func (a *attachment) read() attachmentState { return a.update(func(*attachmentState) {}) }

func (a *attachment) isOn(node string) bool {
	return node == "" || node == a.nodeID || node == a.nodeName
}

// refusal is an error that retrying does not fix.
type refusal struct{ error }

var errUnknownAllocation = errors.New("gangd finds no such allocation on this node; its Nomad token needs read-job in the job's namespace")

// attach finds or submits the gang of an allocation.
func (t *term) attach(ctx context.Context, q Query) (*attachment, error) {
	if err := t.attaching.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer t.attaching.Release(1)
	alloc, err := t.Nomad.Allocation(ctx, q.Allocation)
	a := &attachment{namespace: alloc.Job.Namespace, job: alloc.Job.ID, nodeID: alloc.NodeID, nodeName: alloc.NodeName, since: time.Now()}
	if errors.Is(err, handle.ErrNotFound) || err == nil && !a.isOn(q.Node) {
		return nil, errUnknownAllocation
	}
	if err != nil {
		return nil, fmt.Errorf("gangd cannot read the job from Nomad: %w", err)
	}
	// Check the job even if it already has a gang. Otherwise an updated job could reserve more than a handle may, for
	// as long as the gang lives.
	if err := cmp.Or(alloc.Job.Addressable(), alloc.Job.Check()); err != nil {
		return nil, refusal{err}
	}
	a.lastQuery = a.since
	a = t.handles.add(q.Allocation, a)
	defer t.lockJob(alloc.Job)()
	g, err := t.gangFor(ctx, alloc)
	if err != nil {
		return nil, err
	}
	t.track(alloc.Job.Namespace, g)
	a.update(func(s *attachmentState) {
		s.gang = g.ID
		s.tenant = g.Tenant
	})
	return a, nil
}

func (t *term) gangFor(ctx context.Context, alloc handle.Allocation) (client.Gang, error) {
	job := alloc.Job
	versions, err := t.versions(ctx, job.Namespace, job.ID)
	if err != nil {
		return client.Gang{}, fmt.Errorf("gangd cannot read the job from Nomad: %w", err)
	}
	if alloc.Stopping || handle.Withdrawn(job.Index, versions) != "" {
		return client.Gang{}, errors.New("this allocation is about to be stopped")
	}
	newest, err := t.newestGang(ctx, job)
	if err != nil {
		return client.Gang{}, fmt.Errorf("gangd cannot tell whether the job already has a gang: %w", err)
	}
	if g, ok := gangOf(job.Namespace, newest); ok && g.Satisfies(job, versions) {
		return newest, nil
	}
	tenant := t.Tenants()[job.Namespace]
	if tenant == "" {
		return client.Gang{}, refusal{fmt.Errorf("namespace %q is not mapped to a tenant: use another, or ask an operator to add a nomad_namespace block to gangd's configuration", job.Namespace)}
	}
	if tracked := t.track(job.Namespace, newest); tracked != nil && newest.Tenant == tenant {
		if _, err := t.cancelIfWithdrawn(ctx, tracked, versions); err != nil {
			return client.Gang{}, err
		}
	}
	return t.submit(ctx, job, tenant)
}

func (t *term) submit(ctx context.Context, job handle.Job, tenant string) (client.Gang, error) {
	request, err := job.Request()
	if err != nil {
		return client.Gang{}, refusal{err}
	}
	accepted, err := t.clientFor(job.Namespace, tenant, job.Key()).SubmitFile(ctx, request)
	if e, ok := errors.AsType[*client.Error](err); ok && e.StatusCode < 500 && e.RetryAfter == 0 {
		err = refusal{errors.New(withoutSource(e.Message))}
	}
	if err != nil {
		return client.Gang{}, err
	}
	g := accepted.Gangs[0]
	t.Log.Info("submitted the gang of a Nomad job", "namespace", job.Namespace, "job", job.ID, "gang", g.ID)
	return g, nil
}

// versions returns a job's versions, or none if the job was purged.
func (t *term) versions(ctx context.Context, namespace, job string) ([]handle.Job, error) {
	versions, err := t.Nomad.Versions(ctx, namespace, job)
	if errors.Is(err, handle.ErrNotFound) {
		return nil, nil
	}
	return versions, err
}

// newestGang returns the last gang that was submitted for a job's ID, or the zero value. It searches all tenants, so
// that mapping the namespace to another tenant does not run the job twice.
func (t *term) newestGang(ctx context.Context, job handle.Job) (client.Gang, error) {
	filter := client.GangFilter{
		Name: job.GangName(), Submitter: handle.Submitter(job.Namespace), Labels: client.LabelSelector("").And(handle.LabelJob, job.ID),
		Sort: client.SortNewest, Limit: 1, SkipArchive: true,
	}
	operatorAPI := t.API(auth.Token{ID: filter.Submitter, Role: auth.Operator}, "")
	found, err := operatorAPI.Gangs(ctx, filter)
	if err == nil && len(found.Gangs) == 0 {
		filter.SkipArchive = false
		if job.Index == job.CreateIndex {
			filter.Since = time.UnixMilli(job.Submitted).Add(-clockSkew)
		}
		found, err = operatorAPI.Gangs(ctx, filter)
	}
	switch {
	case err != nil:
		return client.Gang{}, err
	case len(found.Gangs) > 0:
		return operatorAPI.Gang(ctx, found.Gangs[0].ID)
	case found.Incomplete != "":
		return client.Gang{}, found.Incomplete
	}
	return client.Gang{}, nil
}

// gangOf converts a gang for the rules of package handle. It returns false unless the gang was submitted for a job of
// the namespace.
func gangOf(namespace string, g client.Gang) (handle.Gang, bool) {
	if g.Spec == nil || g.Spec.Submitter != handle.Submitter(namespace) {
		return handle.Gang{}, false
	}
	out, ok := handle.GangOf(g.Spec.Labels)
	if g.State.Terminal() {
		out.Ended = max(g.Times.Ended, g.Accepted)
	}
	return out, ok
}

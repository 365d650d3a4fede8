package api

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/policy"
	"github.com/gangd/gangd/internal/video"
)

// queueFor returns the queue as the request's caller may see and change it. The handlers of routes that tenants can
// call must reach gangs only through it.
func (s *Server) queueFor(r *http.Request) Queue {
	switch caller := rest.InfoOf(r).Caller; caller.Role {
	case auth.Tenant:
		return tenantQueue{s.scheduler, caller.Tenant}
	case auth.Viewer:
		return viewerQueue{s.scheduler}
	}
	return s.scheduler
}

// tenantQueue is the queue as one tenant sees it. Other tenants' gangs appear not to exist.
type tenantQueue struct {
	scheduler Scheduler
	tenant    string
}

// setOwner sets each gang's owner and default tenant. It refuses a tenant's gang that names another tenant or
// specific nodes. It also refuses names and dependencies that are reserved for the video service.
func setOwner(specs []gang.Spec, caller auth.Token, owner gang.Owner) error {
	for i := range specs {
		spec := &specs[i]
		spec.Tenant = cmp.Or(spec.Tenant, caller.Tenant, config.DefaultTenant)
		spec.Submitter = owner.Token
		spec.User = owner.User
		if caller.Role == auth.Tenant && spec.Tenant != caller.Tenant {
			return gang.NameRefused(spec.Name, gang.RefuseField("tenant", "cannot be %q because token %s belongs to tenant %q; omit the field", spec.Tenant, caller.ID, caller.Tenant))
		}
		if caller.Role == auth.Tenant && len(spec.Nodes) > 0 {
			return gang.NameRefused(spec.Name, policy.NotAllowed.Refuse("nodes", "only an operator can restrict a gang to named nodes; omit the field"))
		}
		if err := refuseVideoDependencies(spec); err != nil {
			return err
		}
		if video.IsGangName(spec.Name) {
			return gang.NameRefused(spec.Name, gang.RefuseField("name", "this name is reserved for the video service"))
		}
	}
	return nil
}

// Submit implements Queue.
func (q tenantQueue) Submit(ctx context.Context, specs []gang.Spec) ([]ganginfo.Status, error) {
	accepted, err := q.scheduler.Submit(ctx, specs)
	if err != nil {
		return nil, err
	}
	return q.redactAll(ctx, accepted)
}

// Gang implements Queue.
func (q tenantQueue) Gang(ctx context.Context, id gang.ID) (ganginfo.Status, error) {
	g, err := q.scheduler.Gang(ctx, id)
	if err != nil {
		return ganginfo.Status{}, err
	}
	if g.Tenant != q.tenant {
		return ganginfo.Status{}, gang.ErrNotFound
	}
	return q.redact(ctx, g)
}

// change calls do if the gang belongs to the tenant, and redacts the result.
func (q tenantQueue) change(ctx context.Context, id gang.ID, do func() (ganginfo.Status, error)) (ganginfo.Status, error) {
	if _, err := q.Gang(ctx, id); err != nil {
		return ganginfo.Status{}, err
	}
	g, err := do()
	if err != nil {
		return ganginfo.Status{}, err
	}
	return q.redact(ctx, g)
}

// Cancel implements Queue.
func (q tenantQueue) Cancel(ctx context.Context, id gang.ID) (ganginfo.Status, error) {
	return q.change(ctx, id, func() (ganginfo.Status, error) { return q.scheduler.Cancel(ctx, id) })
}

// SaveAndStop implements Queue.
func (q tenantQueue) SaveAndStop(ctx context.Context, id gang.ID, o gang.StopOptions, by gang.Actor) (ganginfo.Status, error) {
	return q.change(ctx, id, func() (ganginfo.Status, error) { return q.scheduler.SaveAndStop(ctx, id, o, by) })
}

// Hold implements Queue.
func (q tenantQueue) Hold(ctx context.Context, id gang.ID, held bool, by gang.Actor) (ganginfo.Status, error) {
	return q.change(ctx, id, func() (ganginfo.Status, error) { return q.scheduler.Hold(ctx, id, held, by) })
}

// ForceRelease implements Queue.
func (q tenantQueue) ForceRelease(ctx context.Context, id gang.ID, by gang.Actor) (ganginfo.Status, error) {
	return q.change(ctx, id, func() (ganginfo.Status, error) { return q.scheduler.ForceRelease(ctx, id, by) })
}

// Reorder implements Queue.
func (q tenantQueue) Reorder(ctx context.Context, id, before gang.ID, last bool) (ganginfo.Status, error) {
	return q.change(ctx, id, func() (ganginfo.Status, error) {
		if before != "" {
			if _, err := q.Gang(ctx, before); err != nil {
				return ganginfo.Status{}, err
			}
		}
		return q.scheduler.Reorder(ctx, id, before, last)
	})
}

// Gangs implements Queue.
func (q tenantQueue) Gangs(ctx context.Context, filter ganginfo.Selection) ([]ganginfo.Status, int, error) {
	if filter.Tenant != "" && filter.Tenant != q.tenant {
		return []ganginfo.Status{}, 0, nil
	}
	filter.Tenant = q.tenant
	found, total, err := q.scheduler.Gangs(ctx, filter)
	if err != nil {
		return nil, 0, err
	}
	found, err = q.redactAll(ctx, found)
	return found, total, err
}

// Explain implements Queue. It shows only the size and tier of other tenants' gangs that are ahead.
func (q tenantQueue) Explain(ctx context.Context, id gang.ID) (ganginfo.Explanation, error) {
	out, err := q.scheduler.Explain(ctx, id)
	if err != nil {
		return ganginfo.Explanation{}, err
	}
	if out.Tenant != q.tenant {
		return ganginfo.Explanation{}, gang.ErrNotFound
	}
	out.Ahead = slices.Clone(out.Ahead)
	for i := range out.Ahead {
		if a := &out.Ahead[i]; a.Tenant != q.tenant {
			a.ID = ""
			a.Tenant = ""
		}
	}
	out.Status, err = q.redact(ctx, out.Status)
	return out, err
}

// Shares implements Queue.
func (q tenantQueue) Shares(ctx context.Context) (client.Shares, error) {
	out, err := q.scheduler.Shares(ctx)
	return tenantShares(out, q.tenant), err
}

// Watch implements Queue.
func (q tenantQueue) Watch(ctx context.Context, id gang.ID) (<-chan ganginfo.Status, error) {
	if _, err := q.Gang(ctx, id); err != nil {
		return nil, err
	}
	changes, err := q.scheduler.Watch(ctx, id)
	if err != nil {
		return nil, err
	}
	return redactStream(ctx, changes, q.redact), nil
}

// redactStream forwards redacted changes until they end, ctx ends or redact fails.
func redactStream(ctx context.Context, changes <-chan ganginfo.Status, redact func(context.Context, ganginfo.Status) (ganginfo.Status, error)) <-chan ganginfo.Status {
	out := make(chan ganginfo.Status)
	go func() {
		defer close(out)
		for g := range changes {
			g, err := redact(ctx, g)
			if err != nil {
				return // the client reconnects, as after a failover
			}
			select {
			case out <- g:
			case <-ctx.Done():
				return
			}
		}
	}()
	return out
}

package api

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
	"github.com/gangd/gangd/internal/video"
)

// queue is what the one who asks may see and touch of the gangs. Handlers of routes
// for tenants use no other way to them.
func (s *Server) queue(r *http.Request) Queue {
	switch who := rest.VisitOf(r).Who; who.Role {
	case auth.Tenant:
		return tenantQueue{s.scheduler, who.Tenant}
	case auth.Viewer:
		return viewerQueue{s.scheduler}
	}
	return s.scheduler
}

// tenantQueue is the queue as a tenant sees it: the gangs of others are not there.
type tenantQueue struct {
	all    Scheduler
	tenant string
}

// own sets each gang's owner and default tenant. It refuses another tenant's name, and what is
// reserved for the video service.
func own(specs []gang.Spec, who auth.Token, owner gang.Owner) error {
	for i := range specs {
		spec := &specs[i]
		spec.Tenant = cmp.Or(spec.Tenant, who.Tenant, config.DefaultTenant)
		spec.Submitter = owner.Token
		spec.User = owner.User
		if who.Role == auth.Tenant && spec.Tenant != who.Tenant {
			return gang.NameRefused(spec.Name, gang.RefuseField("tenant", "cannot be %q because token %s belongs to tenant %q; omit the field", spec.Tenant, who.ID, who.Tenant))
		}
		if who.Role == auth.Tenant && len(spec.Nodes) > 0 {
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
func (q tenantQueue) Submit(ctx context.Context, specs []gang.Spec) ([]gang.Status, error) {
	accepted, err := q.all.Submit(ctx, specs)
	if err != nil {
		return nil, err
	}
	return q.redactAll(ctx, accepted)
}

// Gang implements Queue.
func (q tenantQueue) Gang(ctx context.Context, id gang.ID) (gang.Status, error) {
	g, err := q.all.Gang(ctx, id)
	if err != nil {
		return gang.Status{}, err
	}
	if g.Tenant != q.tenant {
		return gang.Status{}, gang.ErrNotFound
	}
	return q.redact(ctx, g)
}

// touch does something to a gang, if it is the tenant's.
func (q tenantQueue) touch(ctx context.Context, id gang.ID, do func() (gang.Status, error)) (gang.Status, error) {
	if _, err := q.Gang(ctx, id); err != nil {
		return gang.Status{}, err
	}
	g, err := do()
	if err != nil {
		return gang.Status{}, err
	}
	return q.redact(ctx, g)
}

// Cancel implements Queue.
func (q tenantQueue) Cancel(ctx context.Context, id gang.ID) (gang.Status, error) {
	return q.touch(ctx, id, func() (gang.Status, error) { return q.all.Cancel(ctx, id) })
}

// SaveAndStop implements Queue.
func (q tenantQueue) SaveAndStop(ctx context.Context, id gang.ID, o gang.StopOptions, by gang.Actor) (gang.Status, error) {
	return q.touch(ctx, id, func() (gang.Status, error) { return q.all.SaveAndStop(ctx, id, o, by) })
}

// Hold implements Queue.
func (q tenantQueue) Hold(ctx context.Context, id gang.ID, held bool, by gang.Actor) (gang.Status, error) {
	return q.touch(ctx, id, func() (gang.Status, error) { return q.all.Hold(ctx, id, held, by) })
}

// ForceRelease implements Queue.
func (q tenantQueue) ForceRelease(ctx context.Context, id gang.ID, by gang.Actor) (gang.Status, error) {
	return q.touch(ctx, id, func() (gang.Status, error) { return q.all.ForceRelease(ctx, id, by) })
}

// Reorder implements Queue.
func (q tenantQueue) Reorder(ctx context.Context, id, before gang.ID, last bool) (gang.Status, error) {
	return q.touch(ctx, id, func() (gang.Status, error) {
		if before != "" {
			if _, err := q.Gang(ctx, before); err != nil {
				return gang.Status{}, err
			}
		}
		return q.all.Reorder(ctx, id, before, last)
	})
}

// Gangs implements Queue.
func (q tenantQueue) Gangs(ctx context.Context, want gang.Selection) ([]gang.Status, int, error) {
	if want.Tenant != "" && want.Tenant != q.tenant {
		return []gang.Status{}, 0, nil
	}
	want.Tenant = q.tenant
	found, total, err := q.all.Gangs(ctx, want)
	if err != nil {
		return nil, 0, err
	}
	found, err = q.redactAll(ctx, found)
	return found, total, err
}

// Outlook implements Queue. Of others that are ahead it says how large they are.
func (q tenantQueue) Outlook(ctx context.Context, id gang.ID) (gang.Outlook, error) {
	out, err := q.all.Outlook(ctx, id)
	if err != nil {
		return gang.Outlook{}, err
	}
	if out.Tenant != q.tenant {
		return gang.Outlook{}, gang.ErrNotFound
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
func (q tenantQueue) Shares(ctx context.Context) (gang.Shares, error) {
	out, err := q.all.Shares(ctx)
	return out.Visible(q.tenant), err
}

// Watch implements Queue.
func (q tenantQueue) Watch(ctx context.Context, id gang.ID) (<-chan gang.Status, error) {
	if _, err := q.Gang(ctx, id); err != nil {
		return nil, err
	}
	changes, err := q.all.Watch(ctx, id)
	if err != nil {
		return nil, err
	}
	return redactStream(ctx, changes, q.redact), nil
}

// redactStream forwards redacted changes until they end, ctx ends or redact fails.
func redactStream(ctx context.Context, changes <-chan gang.Status, redact func(context.Context, gang.Status) (gang.Status, error)) <-chan gang.Status {
	out := make(chan gang.Status)
	go func() {
		defer close(out)
		for g := range changes {
			g, err := redact(ctx, g)
			if err != nil {
				return // as where this agent can no longer tell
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

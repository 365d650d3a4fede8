package service

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/handle"
	"github.com/gangd/gangd/internal/retry"
)

const (
	sweepInterval = 3 * time.Second
	// listInterval limits how long a gang stays untracked after a submission whose outcome was unknown.
	listInterval = time.Minute
	// reviveInterval is the minimum time between attempts to make Nomad place a dead job again.
	reviveInterval = time.Minute
	// DetachedPrefix holds a record for each active gang whose job died without being stopped. Nomad garbage-collects
	// such a job, which must not be mistaken for a purge. The value is the namespace.
	DetachedPrefix = "detached/"
)

// trackedGang is a gang that must be canceled when its job is withdrawn.
type trackedGang struct {
	handle.Gang
	id, namespace, tenant string

	// Only the sweeper uses the remaining fields.
	checked  uint64 // the latest job index that is known to still request the gang
	revived  time.Time
	leftIdle map[string]bool // by node ID
}

// track starts tracking a gang. It returns nil unless the gang was submitted for a job of the namespace.
func (t *term) track(namespace string, g client.Gang) *trackedGang {
	parsed, ok := gangOf(namespace, g)
	if !ok {
		return nil
	}
	return t.gangs.add(g.ID, &trackedGang{Gang: parsed, id: g.ID, namespace: namespace, tenant: g.Tenant, checked: parsed.Index, leftIdle: make(map[string]bool)})
}

// cancelIfWithdrawn cancels a gang that its job no longer requests. It returns the reason, or "".
func (t *term) cancelIfWithdrawn(ctx context.Context, tr *trackedGang, versions []handle.Job) (string, error) {
	why := handle.Withdrawn(tr.Index, versions)
	if why == "" {
		return "", nil
	}
	api := t.clientFor(tr.namespace, tr.tenant, "")
	g, err := api.Gang(ctx, tr.id)
	if err != nil || g.State.Terminal() || g.Target == client.Cancelled {
		return why, err
	}
	t.Log.Info("cancelling the gang of a Nomad job that was "+why, "namespace", tr.namespace, "job", tr.Job, "gang", tr.id)
	_, err = api.Cancel(ctx, tr.id)
	if client.ErrorCode(err) == client.CodeEnded {
		err = nil
	}
	return why, err
}

// sweeper reconciles gangs with their jobs, and moves handles. After an error it takes no action, and retries later.
type sweeper struct {
	*term
	held     Term
	detached map[string]string // namespaces by gang ID; nil until loaded
	// listed is the namespace mapping with which the active gangs were last listed, at listedAt.
	listed   map[string]string
	listedAt time.Time
}

func newSweeper(t *term, held Term) *sweeper { return &sweeper{term: t, held: held} }

func (s *sweeper) run(ctx context.Context) {
	var warned time.Time
	for retry.Sleep(ctx, sweepInterval) == nil {
		err := s.sweep(ctx, time.Now())
		if err != nil && ctx.Err() == nil && client.ErrorCode(err) != client.CodeNotLeading && time.Since(warned) > time.Minute {
			s.Log.Warn("failed to reconcile gangs with their Nomad jobs; will retry", "error", err)
			warned = time.Now()
		}
	}
}

func (s *sweeper) sweep(ctx context.Context, now time.Time) error {
	tenants := s.Tenants()
	if len(tenants) == 0 {
		return s.moveHandles(ctx, now)
	}
	if err := s.loadDetached(ctx); err != nil {
		return err
	}
	errs := []error{s.listGangs(ctx, tenants, now)}
	byNamespace := make(map[string][]*trackedGang)
	for id, tr := range s.gangs.snapshot() {
		if tenants[tr.namespace] == tr.tenant {
			byNamespace[tr.namespace] = append(byNamespace[tr.namespace], tr)
		} else {
			s.gangs.remove(id)
		}
	}
	for namespace, gangs := range byNamespace {
		errs = append(errs, s.reconcileAll(ctx, namespace, gangs, now))
	}
	return errors.Join(append(errs, s.moveHandles(ctx, now))...)
}

func (s *sweeper) loadDetached(ctx context.Context) error {
	if s.detached != nil {
		return nil
	}
	records, err := s.Load(ctx, DetachedPrefix)
	if err != nil {
		return err
	}
	s.detached = make(map[string]string)
	for key, namespace := range records {
		s.detached[strings.TrimPrefix(key, DetachedPrefix)] = string(namespace)
	}
	return nil
}

// listGangs tracks all active gangs of Nomad jobs, including those that have no handle to report them.
func (s *sweeper) listGangs(ctx context.Context, tenants map[string]string, now time.Time) error {
	if maps.Equal(s.listed, tenants) && now.Sub(s.listedAt) < listInterval {
		return nil
	}
	for namespace, tenant := range tenants {
		api := s.clientFor(namespace, tenant, "")
		filter := client.GangFilter{State: client.AnyActive, Submitter: handle.Submitter(namespace), Sort: client.SortOldest, SkipArchive: true}
		for more := true; more; more = filter.Cursor != "" {
			page, err := api.Gangs(ctx, filter)
			for i := 0; i < len(page.Gangs) && err == nil; i++ {
				err = s.trackID(ctx, api, namespace, page.Gangs[i].ID)
			}
			if err != nil {
				return fmt.Errorf("list the gangs of namespace %s: %w", namespace, err)
			}
			filter.Cursor = page.Next
		}
	}
	for id, namespace := range s.detached { // so that the records of ended gangs are removed
		if tenant := tenants[namespace]; tenant != "" {
			if err := s.trackID(ctx, s.clientFor(namespace, tenant, ""), namespace, id); err != nil && client.ErrorCode(err) != client.CodeNotFound {
				return err
			}
		}
	}
	s.listed = tenants
	s.listedAt = now
	return nil
}

func (s *sweeper) trackID(ctx context.Context, api Gangs, namespace, id string) error {
	if s.gangs.get(id) != nil {
		return nil
	}
	g, err := api.Gang(ctx, id)
	s.track(namespace, g)
	return err
}

// reconcileAll reconciles a namespace's gangs with their jobs, and returns the last error.
func (s *sweeper) reconcileAll(ctx context.Context, namespace string, gangs []*trackedGang, now time.Time) error {
	jobs, err := s.Nomad.Jobs(ctx, namespace)
	if err != nil {
		return err
	}
	for _, tr := range gangs {
		job, listed := jobs[tr.Job]
		if listed && !job.Dead && job.Index == tr.checked && s.detached[tr.id] == "" {
			continue
		}
		if failed := s.reconcile(ctx, tr, job, now); failed != nil {
			err = fmt.Errorf("job %s in namespace %s: %w", tr.Job, namespace, failed)
		}
	}
	return err
}

// reconcile reconciles one gang with its job. job is the zero Summary if Nomad does not list the job.
func (s *sweeper) reconcile(ctx context.Context, tr *trackedGang, job handle.Summary, now time.Time) error {
	g, err := s.clientFor(tr.namespace, tr.tenant, "").Gang(ctx, tr.id)
	if g.State.Terminal() || client.ErrorCode(err) == client.CodeNotFound {
		s.gangs.remove(tr.id)
		return s.setDetached(ctx, tr, false)
	}
	if err != nil {
		return err
	}
	if job.Index != tr.checked {
		versions, err := s.versions(ctx, tr.namespace, tr.Job)
		if err != nil || s.detached[tr.id] != "" && len(versions) == 0 {
			return err
		}
		if why, err := s.cancelIfWithdrawn(ctx, tr, versions); why != "" || job.Index == 0 {
			return err
		}
		tr.checked = job.Index
	}
	if err := s.setDetached(ctx, tr, job.Dead); err != nil || !job.Dead || now.Sub(tr.revived) < reviveInterval {
		return err
	}
	tr.revived = now
	return s.Nomad.Revive(ctx, tr.namespace, tr.Job)
}

func (s *sweeper) setDetached(ctx context.Context, tr *trackedGang, detached bool) error {
	if detached == (s.detached[tr.id] != "") {
		return nil
	}
	change := gang.Change{Key: DetachedPrefix + tr.id}
	if detached {
		change.Value = []byte(tr.namespace)
	}
	if _, err := s.held.Commit(ctx, []gang.Batch{{change}}); err != nil {
		return err
	}
	delete(s.detached, tr.id)
	if detached {
		s.detached[tr.id] = tr.namespace
		s.Log.Warn("a Nomad job died without being stopped; its gang continues", "namespace", tr.namespace, "job", tr.Job, "gang", tr.id)
	}
	return nil
}

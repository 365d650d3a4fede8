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
	// DetachedPrefix is the prefix of the Consul records that mark detached gangs: active gangs whose job died
	// without being stopped. Nomad garbage-collects such a job, and the record keeps the sweeper from mistaking that
	// for a purge. A record's value is the job's namespace.
	DetachedPrefix = "detached/"
)

// trackedGang is a gang that must be canceled when its job is withdrawn.
type trackedGang struct {
	handle.Gang
	id, namespace, tenant string

	// Only the sweeper uses the remaining fields.
	checkedIndex  uint64 // the latest job index that is known to still request the gang
	revivedAt     time.Time
	leftIdleNodes map[string]bool // IDs of the idle nodes that the handle was moved off
}

// track starts tracking a gang. It returns nil unless the gang was submitted for a job of the namespace.
func (t *term) track(namespace string, g client.Gang) *trackedGang {
	parsed, ok := gangOf(namespace, g)
	if !ok {
		return nil
	}
	return t.gangs.add(g.ID, &trackedGang{Gang: parsed, id: g.ID, namespace: namespace, tenant: g.Tenant, checkedIndex: parsed.Index, leftIdleNodes: make(map[string]bool)})
}

// cancelIfWithdrawn cancels a gang that its job no longer requests. It returns the reason, or "".
func (t *term) cancelIfWithdrawn(ctx context.Context, tracked *trackedGang, versions []handle.Job) (string, error) {
	why := handle.Withdrawn(tracked.Index, versions)
	if why == "" {
		return "", nil
	}
	api := t.clientFor(tracked.namespace, tracked.tenant, "")
	g, err := api.Gang(ctx, tracked.id)
	if err != nil || g.State.Terminal() || g.Target == client.Cancelled {
		return why, err
	}
	t.Log.Info("cancelling the gang of a Nomad job that was "+why, "namespace", tracked.namespace, "job", tracked.Job, "gang", tracked.id)
	_, err = api.Cancel(ctx, tracked.id)
	if client.ErrorCode(err) == client.CodeEnded {
		err = nil
	}
	return why, err
}

// sweeper reconciles gangs with their jobs, and moves handles. After an error it takes no action, and retries later.
type sweeper struct {
	*term
	leaderTerm Term
	detached   map[string]string // namespaces, keyed by gang ID; nil until loaded
	// listedTenants is the mapping from namespaces to tenants with which the active gangs were last listed, at listedAt.
	listedTenants map[string]string
	listedAt      time.Time
}

func newSweeper(t *term, leaderTerm Term) *sweeper { return &sweeper{term: t, leaderTerm: leaderTerm} }

func (s *sweeper) run(ctx context.Context) {
	var warnedAt time.Time
	for retry.Sleep(ctx, sweepInterval) == nil {
		err := s.sweep(ctx, time.Now())
		if err != nil && ctx.Err() == nil && client.ErrorCode(err) != client.CodeNotLeading && time.Since(warnedAt) > time.Minute {
			s.Log.Warn("failed to reconcile gangs with their Nomad jobs; will retry", "error", err)
			warnedAt = time.Now()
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
	for id, tracked := range s.gangs.snapshot() {
		if tenants[tracked.namespace] == tracked.tenant {
			byNamespace[tracked.namespace] = append(byNamespace[tracked.namespace], tracked)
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
	if maps.Equal(s.listedTenants, tenants) && now.Sub(s.listedAt) < listInterval {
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
	for id, namespace := range s.detached { // track these too, so that the records of ended gangs are removed
		if tenant := tenants[namespace]; tenant != "" {
			if err := s.trackID(ctx, s.clientFor(namespace, tenant, ""), namespace, id); err != nil && client.ErrorCode(err) != client.CodeNotFound {
				return err
			}
		}
	}
	s.listedTenants = tenants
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
	for _, tracked := range gangs {
		job, listed := jobs[tracked.Job]
		if listed && !job.Dead && job.Index == tracked.checkedIndex && s.detached[tracked.id] == "" {
			continue
		}
		if reconcileErr := s.reconcile(ctx, tracked, job, now); reconcileErr != nil {
			err = fmt.Errorf("job %s in namespace %s: %w", tracked.Job, namespace, reconcileErr)
		}
	}
	return err
}

// reconcile reconciles one gang with its job. job is the zero Summary if Nomad does not list the job.
func (s *sweeper) reconcile(ctx context.Context, tracked *trackedGang, job handle.Summary, now time.Time) error {
	g, err := s.clientFor(tracked.namespace, tracked.tenant, "").Gang(ctx, tracked.id)
	if g.State.Terminal() || client.ErrorCode(err) == client.CodeNotFound {
		s.gangs.remove(tracked.id)
		return s.setDetached(ctx, tracked, false)
	}
	if err != nil {
		return err
	}
	if job.Index != tracked.checkedIndex {
		versions, err := s.versions(ctx, tracked.namespace, tracked.Job)
		if err != nil || s.detached[tracked.id] != "" && len(versions) == 0 {
			return err
		}
		if why, err := s.cancelIfWithdrawn(ctx, tracked, versions); why != "" || job.Index == 0 {
			return err
		}
		tracked.checkedIndex = job.Index
	}
	if err := s.setDetached(ctx, tracked, job.Dead); err != nil || !job.Dead || now.Sub(tracked.revivedAt) < reviveInterval {
		return err
	}
	tracked.revivedAt = now
	return s.Nomad.Revive(ctx, tracked.namespace, tracked.Job)
}

func (s *sweeper) setDetached(ctx context.Context, tracked *trackedGang, detached bool) error {
	if detached == (s.detached[tracked.id] != "") {
		return nil
	}
	change := gang.Change{Key: DetachedPrefix + tracked.id}
	if detached {
		change.Value = []byte(tracked.namespace)
	}
	if _, err := s.leaderTerm.Commit(ctx, []gang.Batch{{change}}); err != nil {
		return err
	}
	delete(s.detached, tracked.id)
	if detached {
		s.detached[tracked.id] = tracked.namespace
		s.Log.Warn("a Nomad job died without being stopped; its gang continues", "namespace", tracked.namespace, "job", tracked.Job, "gang", tracked.id)
	}
	return nil
}

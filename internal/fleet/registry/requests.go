package registry

import (
	"context"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/mailbox"
)

// List returns all models and images, sorted by name.
func (r *Registry) List(ctx context.Context) ([]catalog.Model, error) {
	t, err := r.awaitTerm(ctx)
	if err != nil {
		return nil, err
	}
	return t.table.list(), nil
}

// Status returns a model with its distribution and usage.
func (r *Registry) Status(ctx context.Context, name string) (s catalog.Status, err error) {
	t, err := r.awaitTerm(ctx)
	if err != nil {
		return s, err
	}
	s.Model, err = t.table.get(name)
	if err != nil {
		return s, err
	}
	s.Waiting = t.rollouts.waitingFor(s.Model)
	for _, v := range s.Versions {
		usage, err := r.cfg.Cluster.Usage(ctx, v.Digest)
		if err != nil {
			return s, err
		}
		s.Usage = append(s.Usage, usage)
	}
	return s, nil
}

// Publish creates a version from uploaded pieces. It is idempotent. After a timeout, the next call does not check the
// same pieces again.
func (r *Registry) Publish(ctx context.Context, name, source string, files []weights.File) (catalog.Version, error) {
	if err := catalog.CheckName(name); err != nil {
		return catalog.Version{}, err
	}
	t, err := r.awaitTerm(ctx)
	if err != nil {
		return catalog.Version{}, err
	}
	return t.content.publish(ctx, name, catalog.Version{Source: source}, files)
}

// Prefetch downloads a version to the named nodes. Without names it downloads to count nodes, or to all nodes if count is 0.
func (r *Registry) Prefetch(ctx context.Context, name, version string, nodes []string, count int) error {
	t, err := r.awaitTerm(ctx)
	if err != nil {
		return err
	}
	m, err := t.table.get(name)
	if err != nil {
		return err
	}
	digest, err := m.Find(version)
	if err != nil {
		return err
	}
	if count < 0 {
		return gang.RefuseField("count", "%d is negative", count)
	}
	return r.cfg.Cluster.Prefetch(ctx, weights.Prefetch{Pin: m.Pin(digest), Nodes: nodes, Count: count})
}

// Remove deletes a version, or the whole model if version is empty. Files that no other version
// has are deleted in the background.
func (r *Registry) Remove(ctx context.Context, name, version string) error {
	t, err := r.awaitTerm(ctx)
	if err != nil {
		return err
	}
	if err := t.table.remove(name, version, func(pins gang.Pins) error { return checkUnused(ctx, r.cfg.Cluster, pins) }); err != nil {
		return err
	}
	mailbox.Notify(t.content.removed)
	return nil
}

func checkUnused(ctx context.Context, cluster Cluster, pins gang.Pins) error {
	for _, pin := range pins {
		usage, err := cluster.Usage(ctx, pin.Digest)
		if err != nil {
			return err
		}
		if usage.Gangs+usage.Videos > 0 {
			return fmt.Errorf("%s@%.12s is %w (unfinished gangs: %d, videos: %d): wait for them, or cancel them", pin.Name, pin.Digest, catalog.ErrInUse, usage.Gangs, usage.Videos)
		}
	}
	return nil
}

// StartRollout starts or adjusts a rollout. rollout.Digest may be a prefix.
func (r *Registry) StartRollout(ctx context.Context, name string, rollout catalog.Rollout) error {
	if rollout.Warm.Count > 0 {
		if err := r.checkLanes(ctx, name, rollout); err != nil {
			return err
		}
	}
	rollout.Started = time.Now().UnixMilli()
	return r.change(ctx, name, func(m *catalog.Model) (err error) {
		rollout.Digest, err = m.Find(rollout.Digest)
		if err != nil {
			return err
		}
		return m.Start(rollout)
	})
}

// checkLanes validates a rollout's warm lanes. It may wait for Nomad, so it must not run within an update.
func (r *Registry) checkLanes(ctx context.Context, name string, rollout catalog.Rollout) error {
	t, err := r.awaitTerm(ctx)
	if err != nil {
		return err
	}
	pin, err := t.table.peek(name, rollout.Digest)
	if err != nil {
		return err
	}
	target, err := warmTarget(r.cfg.Cluster, pin, rollout)
	if err != nil {
		return err
	}
	return r.cfg.Cluster.CheckTemplate(ctx, target.Spec.Template)
}

// Promote makes a version current. An empty version means the rollout's candidate.
func (r *Registry) Promote(ctx context.Context, name, version string) error {
	return r.change(ctx, name, func(m *catalog.Model) (err error) {
		if version != "" {
			version, err = m.Find(version)
			if err != nil {
				return err
			}
		}
		return m.Promote(version)
	})
}

// RollBack ends a rollout, or else undoes the last promotion.
func (r *Registry) RollBack(ctx context.Context, name string) error {
	return r.change(ctx, name, (*catalog.Model).RollBack)
}

func (r *Registry) change(ctx context.Context, name string, change func(*catalog.Model) error) error {
	t, err := r.awaitTerm(ctx)
	if err != nil {
		return err
	}
	defer mailbox.Notify(t.rollouts.changed)
	return t.table.update(name, change)
}

// Pull resolves an image reference again, imports the image if it is new, and makes it current.
// The error wraps catalog.ErrConverting while the import continues in the background.
func (r *Registry) Pull(ctx context.Context, image string) error {
	t, err := r.awaitTerm(ctx)
	if err != nil {
		return err
	}
	return t.images.pull(ctx, image)
}

// Imports returns the unfinished imports of all owners, oldest first.
func (r *Registry) Imports() (all []catalog.Import) {
	if t, _ := r.currentTerm(); t != nil {
		for _, job := range t.images.imports.unfinished() {
			all = append(all, job.progress())
		}
	}
	return all
}

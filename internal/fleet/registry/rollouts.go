package registry

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
)

const (
	reconcileInterval = time.Second
	// prefetchInterval is how often nodes whose download failed try again.
	prefetchInterval = time.Minute
	// prefetchQuorum is the percentage of downloads that a rollout waits for, so that a few slow
	// or full disks do not stall it.
	prefetchQuorum = 90
)

// rollouts advances each rollout from its stored phase, so a new leader simply continues.
type rollouts struct {
	cfg     Config
	table   *table
	changed chan struct{}
	// requested holds the recent prefetch requests. Only run uses it.
	requested map[catalog.Rollout]time.Time
	// warmed holds the candidates that may have queued warm-up gangs. Only run uses it.
	warmed map[gang.Pin]bool

	mu      sync.Mutex
	waiting map[catalog.Rollout]string
}

func newRollouts(cfg Config, t *table) *rollouts {
	return &rollouts{cfg: cfg, table: t, changed: make(chan struct{}, 1), requested: map[catalog.Rollout]time.Time{}, warmed: map[gang.Pin]bool{}}
}

func (r *rollouts) waitingFor(m catalog.Model) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.waiting[m.Rollout]
}

func (r *rollouts) run(ctx context.Context) {
	for {
		r.reconcile(ctx)
		select {
		case <-ctx.Done():
			return
		case <-r.changed:
		case <-time.After(reconcileInterval):
		}
	}
}

func (r *rollouts) reconcile(ctx context.Context) {
	maps.DeleteFunc(r.requested, func(_ catalog.Rollout, at time.Time) bool { return time.Since(at) > prefetchInterval })
	waiting := make(map[catalog.Rollout]string)
	for _, m := range r.table.list() {
		if m.Rollout.Warm.Count > 0 {
			r.warmed[m.Pin(m.Rollout.Digest)] = true
		}
		if !m.Rollout.Active() || m.Rollout.Phase == catalog.Serving {
			continue
		}
		if err := r.advance(ctx, m.Pin(m.Rollout.Digest), m.Rollout); err != nil {
			waiting[m.Rollout] = err.Error()
		}
	}
	r.cancelWarmups(ctx)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waiting = waiting
}

// cancelWarmups cleans up after candidates that were rolled back or replaced. It does so once,
// because min_warm may keep warming a version that gangs name explicitly.
func (r *rollouts) cancelWarmups(ctx context.Context) {
	for pin := range r.warmed {
		if m, _ := r.table.get(pin.Name); m.Current == pin.Digest || m.Rollout.Digest == pin.Digest {
			continue
		}
		if err := r.cfg.Cluster.CancelWarmups(ctx, pin.String()); err == nil {
			delete(r.warmed, pin)
		} else if ctx.Err() == nil {
			r.cfg.Log.Warn("failed to cancel warm-up gangs; will retry", "version", pin.String(), "error", err)
		}
	}
}

// advance moves a rollout to its next phase, or returns what it is waiting for.
func (r *rollouts) advance(ctx context.Context, pin gang.Pin, rollout catalog.Rollout) error {
	step, next := r.warm, catalog.Serving
	if rollout.Phase == catalog.Prefetching {
		step, next = r.prefetch, catalog.Warming
	}
	if err := step(ctx, pin, rollout); err != nil {
		return err
	}
	err := r.table.update(pin.Name, func(m *catalog.Model) error {
		if m.Rollout == rollout { // an operator may have changed it meanwhile
			m.Rollout.Phase = next
		}
		return nil
	})
	if err == nil {
		r.cfg.Log.Info("rollout advanced", "version", pin.String(), "phase", next)
		wake(r.changed)
	}
	return err
}

func (r *rollouts) prefetch(ctx context.Context, pin gang.Pin, rollout catalog.Rollout) error {
	if r.requested[rollout].IsZero() {
		if err := r.cfg.Cluster.Prefetch(ctx, weights.Prefetch{Pin: pin, Count: rollout.Nodes}); err != nil {
			return err
		}
		r.requested[rollout] = time.Now()
	}
	usage, err := r.cfg.Cluster.Usage(ctx, pin.Digest)
	if err != nil {
		return err
	}
	ready, wanted, problem := 0, len(usage.Nodes), ""
	if rollout.Nodes > 0 {
		wanted = min(wanted, rollout.Nodes)
	}
	for _, n := range usage.Nodes {
		if n.State == weights.Ready {
			ready++
		} else if n.Reason != "" {
			problem = fmt.Sprintf("; %s: %s", n.Name, n.Reason)
		}
	}
	if ready == 0 || ready*100 < wanted*prefetchQuorum {
		return fmt.Errorf("%d of %d nodes have the files%s", ready, wanted, problem)
	}
	return nil
}

func (r *rollouts) warm(ctx context.Context, pin gang.Pin, rollout catalog.Rollout) error {
	if rollout.Warm.Count == 0 {
		return nil
	}
	spec, err := warmSpec(r.cfg.Cluster, pin, rollout.Warm)
	if err != nil {
		return err
	}
	ready, err := r.cfg.Cluster.Warm(ctx, spec, rollout.Warm.Count)
	if err == nil && ready < rollout.Warm.Count {
		err = fmt.Errorf("%d of %d lanes have loaded the model", ready, rollout.Warm.Count)
	}
	return err
}

// warmSpec describes the gangs that the warm lanes are for.
func warmSpec(cluster Cluster, pin gang.Pin, lanes catalog.Lanes) (gang.Spec, error) {
	spec := cluster.TypicalGang(pin.Name)
	spec.Model, spec.Pins, spec.Template = pin.String(), gang.Pins{pin}, cmp.Or(lanes.Template, spec.Template)
	if lanes.GPUs != 0 {
		spec.GPUs, spec.GPUsPerNode, spec.Elastic = lanes.GPUs, lanes.GPUs, nil
	}
	switch {
	case pin.Kind == gang.PinImage:
		return spec, gang.RefuseField("warm_lanes", "lanes are warmed for models, not for images")
	case !gang.IsLabel(spec.Template) || spec.GPUs < 1:
		return spec, gang.RefuseField("warm_lanes", "specify the template and the GPUs of the lanes; only video models have defaults")
	}
	return spec, nil
}

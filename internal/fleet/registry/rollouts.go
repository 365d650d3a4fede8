package registry

import (
	"context"
	"maps"
	"reflect"
	"sync"
	"time"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/mailbox"
)

const (
	reconcileInterval = time.Second
	// prefetchInterval is how often failed downloads are retried.
	prefetchInterval = time.Minute
)

// rolloutRunner advances each rollout from its stored phase, so a new leader simply continues. It declares the warm
// lanes that rollouts need, and the coordinator opens and closes them. It halts a rollout when the coordinator or the
// video service finds the candidate broken.
type rolloutRunner struct {
	cfg     Config
	table   *table
	changed chan struct{}
	// prefetchedAt holds the time of each rollout's recent prefetch request. Only run uses it.
	prefetchedAt map[catalog.Rollout]time.Time
	// declared is the last declaration sent to the coordinator, or nil. Only run uses it.
	declared *catalog.Declaration

	mu sync.Mutex
	// waiting holds the reason why each rollout has not reached its next phase.
	waiting map[catalog.Rollout]string
}

func newRolloutRunner(cfg Config, t *table) *rolloutRunner {
	return &rolloutRunner{cfg: cfg, table: t, changed: make(chan struct{}, 1), prefetchedAt: map[catalog.Rollout]time.Time{}}
}

func (r *rolloutRunner) waitingFor(m catalog.Model) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.waiting[m.Rollout]
}

func (r *rolloutRunner) run(ctx context.Context) {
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

func (r *rolloutRunner) reconcile(ctx context.Context) {
	maps.DeleteFunc(r.prefetchedAt, func(_ catalog.Rollout, at time.Time) bool { return time.Since(at) > prefetchInterval })
	models := r.table.list()
	waiting := make(map[catalog.Rollout]string)
	declareErr := r.declare(ctx, models)
	for _, m := range models {
		if !m.Rollout.Active() || m.Rollout.Phase == catalog.Halted {
			continue
		}
		if m.Rollout.Phase == catalog.Serving {
			r.checkVideos(ctx, m)
			continue
		}
		err := declareErr // do not advance if the declaration failed: the coordinator may be counting the lanes of an earlier rollout
		if err == nil {
			err = r.advance(ctx, m.Pin(m.Rollout.Digest), m.Rollout)
		}
		if err != nil {
			waiting[m.Rollout] = err.Error()
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waiting = waiting
}

// declare sends the coordinator the models and the lanes that rollouts need, if they have changed.
func (r *rolloutRunner) declare(ctx context.Context, models []catalog.Model) error {
	var d catalog.Declaration
	for _, m := range models {
		if m.Pin(m.Current).Kind != gang.PinModel {
			continue
		}
		d.Models = append(d.Models, m)
		if m.Rollout.Phase != catalog.Warming {
			continue
		}
		if target, err := warmTarget(r.cfg.Cluster, m.Pin(m.Rollout.Digest), m.Rollout); err == nil { // checkLanes reports the error
			d.Warming = append(d.Warming, target)
		}
	}
	if reflect.DeepEqual(r.declared, &d) {
		return nil
	}
	r.declared = nil // a call that fails may still have had its effect
	err := r.cfg.Cluster.Declare(ctx, d)
	if err == nil {
		r.declared = &d
	}
	return err
}

func warmTarget(cluster Cluster, pin gang.Pin, rollout catalog.Rollout) (catalog.WarmTarget, error) {
	return rollout.Target(pin, cluster.TypicalGang(pin.Name))
}

// advance moves a rollout to its next phase, or returns an error that describes what it is waiting for.
func (r *rolloutRunner) advance(ctx context.Context, pin gang.Pin, rollout catalog.Rollout) error {
	check := r.checkLanes
	if rollout.Phase == catalog.Prefetching {
		check = r.prefetch
	}
	if err := check(ctx, pin, rollout); err != nil {
		return err
	}
	var phase catalog.Phase
	err := r.table.update(pin.Name, func(m *catalog.Model) error {
		m.Advance(rollout)
		phase = m.Rollout.Phase
		return nil
	})
	if err == nil {
		r.cfg.Log.Info("rollout advanced", "version", pin.String(), "phase", phase)
		mailbox.Notify(r.changed)
	}
	return err
}

func (r *rolloutRunner) prefetch(ctx context.Context, pin gang.Pin, rollout catalog.Rollout) error {
	if r.prefetchedAt[rollout].IsZero() {
		if err := r.cfg.Cluster.Prefetch(ctx, weights.Prefetch{Pin: pin, Count: rollout.Nodes}); err != nil {
			return err
		}
		r.prefetchedAt[rollout] = time.Now()
	}
	usage, err := r.cfg.Cluster.Usage(ctx, pin.Digest)
	if err != nil {
		return err
	}
	return rollout.CheckDownloads(usage.Nodes)
}

// checkLanes returns nil if the candidate has loaded in enough lanes. It halts the rollout if the candidate cannot load.
func (r *rolloutRunner) checkLanes(ctx context.Context, pin gang.Pin, rollout catalog.Rollout) error {
	if pin.Kind == gang.PinImage {
		return nil
	}
	target, err := warmTarget(r.cfg.Cluster, pin, rollout)
	if err != nil { // a reload may have removed its video model
		return err
	}
	warmth, err := r.cfg.Cluster.Warmth(ctx, pin.String())
	if err != nil {
		return err
	}
	if warmth.Broken != "" && warmth.Ready == 0 {
		r.halt(pin, rollout, "it failed to load: "+warmth.Broken)
	}
	return warmth.Check(target.Lanes)
}

// checkVideos halts a rollout whose videos show that the candidate is broken.
func (r *rolloutRunner) checkVideos(ctx context.Context, m catalog.Model) {
	why, _ := r.cfg.Cluster.WhyBroken(ctx, m.Name, m.Rollout.Started) // after an error, the next round asks again
	if why != "" {
		r.halt(m.Pin(m.Rollout.Digest), m.Rollout, why)
	}
}

// halt halts a rollout. If the write fails, the next round finds the same reason again.
func (r *rolloutRunner) halt(pin gang.Pin, rollout catalog.Rollout, reason string) {
	err := r.table.update(pin.Name, func(m *catalog.Model) error {
		m.Halt(rollout, reason)
		return nil
	})
	if err == nil {
		r.cfg.Log.Error("rollout halted", "version", pin.String(), "reason", reason)
		mailbox.Notify(r.changed)
	}
}
